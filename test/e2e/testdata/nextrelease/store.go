package store

// nameRow gives the row of a topic or channel other flags in nextFormat, which TestFormatRises declares.
func (c *Change) nameRow() []byte {
	row := c.nameRowOriginal()
	if format, _ := c.Format(); format == nextFormat {
		row[0] = 2
	}
	return row
}

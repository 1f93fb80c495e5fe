package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/test/overlay"
	"github.com/lookupd/lookupd/test/proof/witness"
)

const plantedSource = `package planted

import (
	"os"
	"path/filepath"
)

var Program = filepath.Base(os.Args[0])
`

// program is the file name under which a lookupd that was built with dormantBugs has the bug.
func (b bug) program() string { return fmt.Sprintf("lookupd-s%d", b.number) }

// plant returns the edits that make the bug active whenever the Go expression condition is true.
func (b bug) plant(condition string) []overlay.Edit {
	edits := slices.Clone(b.edits)
	for i := range edits {
		edits[i].New = strings.ReplaceAll(edits[i].New, "$BUG", condition)
	}
	return edits
}

// dormantBugs returns the edits for a lookupd with the witness and all bugs, so that it is compiled only once.
// The name of its file activates at most one of them.
func dormantBugs() []overlay.Edit {
	edits := append(slices.Clone(witness.Edits), overlay.Edit{File: "planted/planted.go", New: plantedSource})
	imported := map[string]bool{}
	for _, b := range bugList() {
		for _, e := range b.plant(fmt.Sprintf("(planted.Program == %q)", b.program())) {
			edits = append(edits, e)
			if !imported[e.File] {
				imported[e.File] = true
				edits = append(edits, overlay.Edit{
					File: e.File, Old: "import (", New: `$0 "github.com/lookupd/lookupd/planted";`,
				})
			}
		}
	}
	return edits
}

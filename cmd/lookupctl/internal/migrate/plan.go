package migrate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/lookupd/lookupd/internal/files"
)

// Plan is the file that 'migrate plan' writes. It records the lookupd addresses that each nsqd and
// nsqadmin had before the migration, so that every step can be repeated and undone.
type Plan struct {
	From      []string            `json:"from"`      // HTTP addresses of the nsqlookupds
	FromTCP   []string            `json:"from_tcp"`  // TCP addresses of the nsqlookupds
	To        []string            `json:"to"`        // HTTP addresses of the peers
	NSQDs     map[string][]string `json:"nsqds"`     // original lists, by the nsqd's announced HTTP address
	NSQAdmins map[string][]string `json:"nsqadmins"` // original lists, by the nsqadmin's HTTP address

	// Unfinished is true while consumers may depend on the nsqlookupds: until a cutover has succeeded, and again after
	// a step that connects nsqds to them. Releases up to 0.5.4 never write the key and refuse a file that has it, so a
	// finished plan leaves it out.
	Unfinished bool `json:"unfinished,omitempty"`

	// UnconfirmedChannels lists, as TOPIC/CHANNEL, the channels that 'migrate plan' has named because it found them on
	// no nsqd. With -repair-channels, 'migrate import' creates no other such channel.
	UnconfirmedChannels []string `json:"unconfirmed_channels,omitempty"`
}

// Load reads a plan that may have been edited: any key may be missing, but unknown keys are errors.
// If the file does not exist, it returns an empty plan along with fs.ErrNotExist.
func Load(path string) (p Plan, err error) {
	content, _, err := files.Read(path)
	if err == nil {
		if err := p.parse(content); err != nil {
			return p, fmt.Errorf("%s: %w", path, err)
		}
	}
	if p.NSQDs == nil {
		p.NSQDs = map[string][]string{}
	}
	if p.NSQAdmins == nil {
		p.NSQAdmins = map[string][]string{}
	}
	for _, original := range p.NSQDs {
		p.FromTCP = union(p.FromTCP, original)
	}
	return p, err
}

func (p *Plan) parse(content []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.DisallowUnknownFields()
	var syntax *json.SyntaxError
	switch err := decoder.Decode(p); {
	case errors.As(err, &syntax):
		return fmt.Errorf("line %d: %w", 1+bytes.Count(content[:syntax.Offset], []byte("\n")), err)
	case errors.Is(err, io.EOF):
		return errors.New("the file is empty")
	case err != nil:
		return err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errors.New("there is more after the last }")
	}
	return nil
}

// Encode writes the plan in the form that Load reads.
func (p *Plan) Encode(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(p)
}

// union returns the elements of a and b, sorted and without duplicates.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// subtract returns the elements of a that are not in b.
func subtract(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

// sameSet reports whether a and b have the same elements, in any order.
func sameSet(a, b []string) bool { return slices.Equal(union(a, nil), union(b, nil)) }

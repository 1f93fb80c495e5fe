package main

import (
	"context"
	"slices"
)

// effect is what an action would do at one moment.
type effect struct {
	text string
	// facts are the parts of text on which an operator's decision depends. They omit what changes all the time.
	facts []string
}

// preview shows the effect of an action and, unless this is a dry run, asks for confirmation. A prompt can stay open
// for hours, so it calls inspect again after the answer, and asks again if the facts have changed.
func preview(ctx context.Context, e *env, action string, inspect func() (effect, error)) error {
	shown, err := inspect()
	if err != nil {
		return err
	}
	if e.dryRun {
		return e.out.Messagef("%s", shown.text)
	}
	for {
		e.out.Notef("%s", shown.text)
		if err := e.confirm(ctx, "Really %s?", action); err != nil || e.out.Yes {
			return err
		}
		now, err := inspect()
		if err != nil || slices.Equal(now.facts, shown.facts) {
			return err
		}
		e.out.Notef("That has changed while the prompt was open.")
		shown = now
	}
}

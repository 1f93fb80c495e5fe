package fsm

import (
	"slices"

	"github.com/lookupd/lookupd/store"
)

// The hash of the state is kept for the last marksKept entries, and for as many multiples of markInterval before them.
// Peers of a quiet cluster have the recent ones in common, and those of a busy cluster the multiples.
const (
	markInterval = 1024
	marksKept    = 32
)

// HashMark is the hash of the state right after the entry at Index.
type HashMark struct{ Index, Hash uint64 }

// HashMarks returns the latest hashes, by index. Peers of one cluster have the same hash at the same index, or one of
// them is damaged or has another history. The marks reach the index of Applied, unless the state is not comparable.
func (f *FSM) HashMarks() []HashMark {
	if marks := f.marks.Load(); marks != nil {
		return slices.Clone(*marks)
	}
	return nil
}

// addMarks adds the hashes of later entries, and drops those that are no longer kept.
func (f *FSM) addMarks(later []HashMark) {
	all := append(f.HashMarks(), later...)
	firstRecent := max(0, len(all)-marksKept)
	older := slices.DeleteFunc(all[:firstRecent], func(m HashMark) bool { return m.Index%markInterval != 0 })
	kept := slices.Concat(older[max(0, len(older)-marksKept):], all[firstRecent:])
	f.marks.Store(&kept)
}

// resetMarks replaces the marks after a restore, because they describe the state that the snapshot has replaced.
func (f *FSM) resetMarks(restored *store.State) {
	var marks []HashMark
	_ = restored.View(func(v *store.View) error { // Nothing has closed the state yet.
		f.incomparable = !isComparable(v)
		if index, _ := v.Applied(); !f.incomparable {
			marks = append(marks, HashMark{Index: index, Hash: v.Hash()})
		}
		return nil
	})
	f.marks.Store(&marks)
}

// isComparable reports whether all healthy peers have the same hash as v at its index. Only a snapshot can end that.
func isComparable(v *store.View) bool { return len(v.DrainsOfUnknownIndex()) == 0 }

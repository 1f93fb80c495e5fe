package migrate

import (
	"context"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/registry"
)

func TestDiffHasTheDurableNamesOfEveryNSQLookupd(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		// The topics fill more than one batch.
		d.old1.names = backup.Names{"first": {"c"}, "shared": {"both", "first", "x#ephemeral"}, "x#ephemeral": {"c"}}
		d.old2.names = backup.Names{"second": nil, "shared": {"both", "known", "second"}}
		d.cluster.names = backup.Names{"new": {"c"}, "shared": {"known", "new", "y#ephemeral"}, "y#ephemeral": {"c"}}
		diff, err := d.Diff(ctx)
		must(t, err)
		checkPrints(t, "import", diff.Import,
			"[+ first + first / c + second + shared / both + shared / first + shared / second]")
		checkPrints(t, "export", diff.Export, "[+ new + new / c + shared / new]")
		checkPrints(t, "topics", diff.Topics, 4)
	})
}

func TestFailedRequestDoesNotMakeANameLookAbsent(t *testing.T) {
	t.Parallel()
	faults := map[string]fault{
		"no nsqlookupd lists its topics":      failNSQLookupds("/topics"),
		"the first nsqlookupd fails halfway":  func(d *deployment) { d.old1.failOn("topic=t2") },
		"the second nsqlookupd fails halfway": func(d *deployment) { d.old2.failOn("topic=t5") },
		"lookupd fails halfway":               func(d *deployment) { d.cluster.failOn("/t5") },
	}
	checkFailsWith(t, faults, func(ctx context.Context, d *deployment) error {
		d.old1.names = backup.Names{"t1": nil, "t2": nil, "t3": nil, "t4": nil, "t5": nil}
		_, _, err := d.Import(ctx)
		return err
	})
}

func TestNSQLookupdThatIsDownIsLeftOutWithAWarning(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.old1.names, d.old2.names = backup.Names{"t": {"first"}}, backup.Names{"t": {"second"}}
		for down, want := range map[*fakeServer]string{d.old1: "[+ t + t / second]", d.old2: "[+ t + t / first]"} {
			down.failOn("")
			diff, err := d.Diff(ctx)
			must(t, err)
			checkPrints(t, "import", diff.Import, want)
			checkMentions(t, d.warnings, down.address+" is left out")
			must(t, d.Export(ctx, registry.Name{Topic: "t"}))
			down.fails = nil
		}
	})
}

func TestExportCreatesANameInEveryNSQLookupdOrFails(t *testing.T) {
	t.Parallel()
	withDeployment(t, newList, func(ctx context.Context, t *testing.T, d *deployment) {
		_, err := d.Diff(ctx)
		must(t, err)
		must(t, d.Export(ctx, registry.Name{Topic: "t", Channel: "c"}))
		for failing, channel := range map[*fakeServer]string{d.old1: "second", d.old2: "first"} {
			failing.failOn("POST")
			checkMentions(t, d.Export(ctx, registry.Name{Topic: "t", Channel: channel}), failing.address)
			failing.fails = nil
		}
		checkPrints(t, "the first nsqlookupd", d.old1.names, "map[t:[c first]]")
		checkPrints(t, "the second nsqlookupd", d.old2.names, "map[t:[c second]]")
	})
}

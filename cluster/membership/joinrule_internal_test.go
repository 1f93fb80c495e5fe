package membership

import (
	"strings"
	"testing"
)

func TestJoinRule(t *testing.T) {
	type outcome struct{ newcomer, replacement bool }
	join, ifReplacing, wait := outcome{true, true}, outcome{false, true}, outcome{}
	columns := [...]nameMatch{namesEqual, bothUnnamed, oneUnnamed, namesDiffer}
	for route, row := range [...][len(columns)]outcome{
		routeThisCluster:  {join, join, join, wait},
		routeSelf:         {join, join, ifReplacing, wait},
		routeNoCluster:    {ifReplacing, ifReplacing, wait, wait},
		routeOtherCluster: {wait, wait, wait, wait},
		routeUnknown:      {wait, wait, wait, wait},
	} {
		for i, cell := range row {
			for replaces, want := range map[bool]bool{false: cell.newcomer, true: cell.replacement} {
				f := joinFacts{route: joinRoute(route), names: columns[i], replaces: replaces}
				if got := f.mayJoin(); got != want {
					t.Errorf("%+v: mayJoin is %v, want %v", f, got, want)
				}
				if advice := f.obstacle("a:4163"); !want && !followAdvice(f, advice).mayJoin() {
					t.Errorf("%+v: %q does not end the wait", f, advice)
				}
			}
		}
	}
}

func followAdvice(f joinFacts, advice string) joinFacts {
	if strings.Contains(advice, "set the same -cluster-name") {
		f.names = namesEqual
	}
	if strings.Contains(advice, "add a:4163 to -join") {
		f.route = routeThisCluster
	}
	return f
}

func TestCompareNames(t *testing.T) {
	named := func(name string) Member { return Member{LowerNameHash: HashClusterName(strings.ToLower(name))} }
	for i, test := range []struct {
		a, b Member
		want nameMatch
	}{
		{named(""), named(""), bothUnnamed},
		{named("prod"), named(""), oneUnnamed},
		{named("prod"), named("test"), namesDiffer},
		{named("Prod"), named("PROD"), namesEqual},
	} {
		if ab, ba := compareNames(test.a, test.b), compareNames(test.b, test.a); ab != test.want || ba != test.want {
			t.Errorf("case %d: got %d and %d, want %d", i, ab, ba, test.want)
		}
	}
}

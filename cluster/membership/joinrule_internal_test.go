package membership

import (
	"strings"
	"testing"
)

func TestJoinRule(t *testing.T) {
	type outcome struct{ newcomer, replacement bool }
	join, ifReplacing, wait := outcome{true, true}, outcome{false, true}, outcome{}
	columns := [...]nameMatch{namesEqual, bothUnnamed, nameUnknown, oneUnnamed, namesDiffer}
	for route, row := range [...][len(columns)]outcome{
		routeThisCluster:  {join, join, join, join, wait},
		routeSelf:         {join, join, ifReplacing, ifReplacing, wait},
		routeNoCluster:    {ifReplacing, ifReplacing, ifReplacing, wait, wait},
		routeOtherCluster: {wait, wait, wait, wait, wait},
		routeUnknown:      {wait, wait, wait, wait, wait},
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
	earlier := func(name string) Member { return Member{NameHash: HashClusterName(name)} }
	current := func(name string) Member {
		m := earlier(name)
		m.LowerNameHash, m.Unnamed = HashClusterName(strings.ToLower(name)), name == ""
		return m
	}
	for i, test := range []struct {
		a, b Member
		want nameMatch
	}{
		{current(""), current(""), bothUnnamed},
		{current("prod"), current(""), oneUnnamed},
		{current("prod"), earlier(""), nameUnknown},
		{current(""), earlier(""), bothUnnamed},
		{current("prod"), current("test"), namesDiffer},
		{current("Prod"), current("PROD"), namesEqual},
		{current("Prod"), earlier("Prod"), namesEqual},
		{current("Prod"), earlier("prod"), namesEqual},
		{current("prod"), earlier("test"), namesDiffer},
		{earlier("prod"), earlier("test"), namesDiffer},
	} {
		if ab, ba := compareNames(test.a, test.b), compareNames(test.b, test.a); ab != test.want || ba != test.want {
			t.Errorf("case %d: got %d and %d, want %d", i, ab, ba, test.want)
		}
	}
}

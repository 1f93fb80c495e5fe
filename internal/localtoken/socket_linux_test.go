package localtoken

import "testing"

func TestOnlyRootAndThePeersUserAreOperators(t *testing.T) {
	for name, test := range map[string]struct {
		client, own int
		uidMap      string
		want        bool
	}{
		"root":                           {0, 1000, "0 0 4294967295\n", true},
		"the peer's user":                {1000, 1000, "0 0 4294967295\n", true},
		"another user":                   {1001, 1000, "0 0 4294967295\n", false},
		"another user of a root peer":    {1000, 0, "0 0 4294967295\n", false},
		"nobody, who runs the peer":      {65534, 65534, "         0          0 4294967295\n", true},
		"the user of a rootless peer":    {65532, 65532, "0 100000 65536\n", true},
		"a user outside its namespace":   {65534, 65532, "0 100000 65536\n", false},
		"the same, if nobody runs it":    {65534, 65534, "0 100000 65536\n", false},
		"the same, without a /proc file": {65534, 65534, "", false},
	} {
		if got := isOperatorUID(test.client, test.own, test.uidMap); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}

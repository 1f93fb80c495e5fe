package values_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/values"
)

// reader shows what a reader makes of a text, as text.
func reader[T any](read func(string) (T, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		value, err := read(text)
		return fmt.Sprint(value), err
	}
}

// TestRead: what each sort of value takes, and what it says of what it refuses.
func TestRead(t *testing.T) {
	lists := func(text string) ([]string, error) { return values.List(text, values.Address("4161")) }
	for name, sort := range map[string]struct {
		read    func(string) (string, error)
		taken   map[string]string // text and value
		refused map[string]string // text and cause
	}{
		"text": {
			read: reader(values.Text),
			taken: map[string]string{
				"/data": "/data", `"/data"`: "/data", " '/my data' ": "/my data", `"'/data'"`: "/data", "/o'neil/$5/~": "/o'neil/$5/~", "a#b": "a#b", "": "", `""`: "",
			},
			refused: map[string]string{
				`"/data`: "quote", `"a","b"`: "quote", "~/data": "~ is not replaced", "~": "~", "/data/$HOME": "variables are not replaced", "${DIR}": "variables",
				"data # the volume": "a comment cannot stand here", "# none": "comment",
			},
		},
		"host": {
			read: reader(values.Host),
			taken: map[string]string{
				"host_1.example.com": "host_1.example.com", "10.0.0.1": "10.0.0.1", "::1": "::1", "[::1]": "::1", "fe80::1%eth0": "fe80::1%eth0", "4161": "4161",
			},
			refused: map[string]string{
				"host1:4160": "a port cannot stand here", "[::1]:4160": "a port", "http://host1": "a URL cannot", "172.17.0.2 10.0.0.3": "more than one host",
				"a,b": "more than one host", "*": "write 0.0.0.0", "host/1": "neither a host name nor an IP address", "10.0.0.256": "not an IP address", "10.0.1": "not an IP address",
			},
		},
		"listener": {
			read: reader(values.Listener("4160")),
			taken: map[string]string{
				":4160": ":4160", "0.0.0.0:0": "0.0.0.0:0", " 127.0.0.1:4160": "127.0.0.1:4160", "[::]:1": "[::]:1", "::": "[::]:4160", "host": "host:4160",
			},
			refused: map[string]string{"4160": "the host is missing", "*:4160": "write 0.0.0.0", ":http": `"http" is not a port`, "host:": `"" is not a port`, ":-1": "not a port"},
		},
		"address": {
			read:    reader(values.Address("4161")),
			taken:   map[string]string{"host1": "host1:4161", "host1:1": "host1:1", "::1": "[::1]:4161", `"host1"`: "host1:4161"},
			refused: map[string]string{"http://host1:4161/": "a URL cannot", "host1:abc": `"abc" is not a port`, "host1:99999": `"99999" is not a port`, "host1:0": "0 is not a port", ":4161": "the host is missing", "host1;host2": "more than one", "$HOST:1": "variables"},
		},
		"address that keeps its form": {read: reader(values.Address("")), taken: map[string]string{"host1": "host1", "::1": "::1", "host1:1": "host1:1"}},
		"URL": {
			read:    reader(values.URL("4161")),
			taken:   map[string]string{"https://host1/": "https://host1", "http://host1:1/behind/a/proxy": "http://host1:1/behind/a/proxy", "host1": "host1:4161"},
			refused: map[string]string{"ftp://host1": "not a URL such as https://host:4161", "http://": "not a URL", "http://host1:abc": "not a URL", "host1:abc": "not a port", "~/x": "~ is not", "http://$HOST": "variables"},
		},
		"list": {
			read:    reader(lists),
			taken:   map[string]string{"a, b:1 ,c,": "[a:4161 b:1 c:4161]", `"a,b"`: "[a:4161 b:4161]", `"a","b"`: "[a:4161 b:4161]", "": "[]"},
			refused: map[string]string{",": "nothing between the commas", "a b": "more than one", "a;b": "more than one", `["a","b"]`: "quote", "a,b:x": `"b:x": "x" is not a port`},
		},
		"network": {
			read:    reader(values.Network),
			taken:   map[string]string{"10.0.0.0/8": "10.0.0.0/8", "10.1.2.3": "10.1.2.3/32", "::1": "::1/128", `"10.0.0.0/8"`: "10.0.0.0/8"},
			refused: map[string]string{"10.0.0.0/33": "not a network", "host1": "not a network such as 10.0.0.0/8"},
		},
		"IPv4-mapped network": {
			read:  reader(values.Network),
			taken: map[string]string{"::ffff:10.9.0.0/120": "10.9.0.0/24", "::ffff:10.9.0.5": "10.9.0.5/32"},
		},
		"duration": {
			read:    reader(values.Duration),
			taken:   map[string]string{"5m": "5m0s", `"1.5s"`: "1.5s", "0": "0s", "-1s": "-1s"},
			refused: map[string]string{"300": "the unit is missing: write 300s", "5 minutes": "not a duration such as 500ms, 45s, 5m or 1h", "1d": "not a duration"},
		},
		"switch": {
			read:    reader(values.Switch),
			taken:   map[string]string{"true": "true", "F": "false", "1": "true", `"false"`: "false"},
			refused: map[string]string{"yes": "neither true nor false", "off": "neither"},
		},
		"size": {
			read:    reader(values.Size),
			taken:   map[string]string{"65536": "64KiB", "1000": "1000B", "1536 MiB": "1536MiB", "4096MiB": "4GiB", "2048GiB": "2048GiB", `"16MiB"`: "16MiB", "0": "0B"},
			refused: map[string]string{"512M": "not a size such as 65536, 64KiB", "-1": "not a size", "9999999999GiB": "not a size"},
		},
		"whole number": {read: reader(values.Int), taken: map[string]string{" 3": "3", `"3"`: "3"}, refused: map[string]string{"many": "not a whole number", "1.5": "not a whole"}},
		"number":       {read: reader(values.Float), taken: map[string]string{"1.5": "1.5"}, refused: map[string]string{"NaN": "not a number such as 1.5", "x": "not a number"}},
	} {
		for text, want := range sort.taken {
			if got, err := sort.read(text); got != want || err != nil {
				t.Errorf("%s %q: %q, %v; want %q", name, text, got, err, want)
			} else if again, err := sort.read(got); !strings.HasPrefix(got, "[") && (again != got || err != nil) {
				t.Errorf("%s %q: its value %q is read as %q, %v", name, text, got, again, err)
			}
		}
		for text, cause := range sort.refused {
			if got, err := sort.read(text); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s %q: %q, %v; want %q", name, text, got, err, cause)
			}
		}
	}
}

// TestFlag: lists add up, and an empty value leaves what is there.
func TestFlag(t *testing.T) {
	all, one := []string{"usual"}, true
	list, single := values.NewListFlag(&all, values.Text), values.NewFlag(&one, values.Switch)
	for _, step := range []struct{ text, want string }{{"", "usual"}, {"a,b", "a,b"}, {"c", "a,b,c"}, {"", "a,b,c"}, {`""`, "a,b,c"}, {`d"`, "a,b,c"}, {"d", "a,b,c,d"}} {
		if err := list.Set(step.text); list.String() != step.want || (err != nil) != (step.text == `d"`) {
			t.Errorf("after %q: %s, %v", step.text, list, err)
		}
	}
	if err := single.Set(""); err != nil || !one || !single.IsBoolFlag() || single.Type() != "bool" || list.IsBoolFlag() || list.Type() != "stringSlice" {
		t.Errorf("%v, %t, %s, %s", err, one, single.Type(), list.Type())
	}
}

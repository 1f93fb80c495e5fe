package secrets_test

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// Two CAs in one file are both there, however the file was put together, or the file is refused.
func TestJoinedAuthorities(t *testing.T) {
	first, second := secretstest.NewAuthority(t), secretstest.NewAuthority(t)
	one, two := string(secretstest.PEM(first)), string(secretstest.PEM(second))
	const mark = "\ufeff"
	for name, c := range map[string]struct{ text, want string }{
		"as they are":        {one + two, ""},
		"byte order marks":   {mark + one + mark + two, ""},
		"no line end":        {strings.TrimSpace(one) + strings.TrimSpace(two), ""},
		"Windows line ends":  {strings.ReplaceAll(one+two, "\n", "\r\n"), ""},
		"with explanations":  {"Subject: first\n" + one + "Subject: second\n" + two, ""},
		"the first is cut":   {one[:len(one)/2] + "\n" + two, "1 of 2 certificates or keys are cut"},
		"the second is cut":  {one + two[:len(two)/2], "1 of 2 certificates or keys are cut"},
		"saved as UTF-16":    {"\xff\xfe" + strings.Join(strings.Split(one+two, ""), "\x00") + "\x00", ""},
		"a letter is missed": {one + strings.Replace(two, "M", "", 1), "1 of 2 certificates or keys are cut"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, authority := range []*secretstest.Authority{first, second} {
				files := secretstest.Write(t, t.TempDir(), authority.Issue(t), []byte(c.text))
				_, err := files.Load(time.Now())
				if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
					t.Errorf("%v, want %q", err, c.want)
				}
				if _, err := secrets.LoadRoots(files.Authorities); (err == nil) != (c.want == "") {
					t.Errorf("as --ca-file: %v", err)
				}
			}
		})
	}
}

// Each bad file is refused, by name, and without a word of what is in it.
func TestBadCertificates(t *testing.T) {
	authority, other := secretstest.NewAuthority(t), secretstest.NewAuthority(t)
	good := authority.Issue(t)
	with := func(changes ...func(*x509.Certificate)) func(*testing.T, secrets.Files) {
		return func(t *testing.T, f secrets.Files) {
			pair := authority.Issue(t, changes...)
			secretstest.Replace(t, f.Certificate, pair.Certificate)
			secretstest.Replace(t, f.Key, pair.Key)
		}
	}
	named := func(uris ...string) func(*testing.T, secrets.Files) { return with(secretstest.URIs(uris...)) }
	mode := func(path func(secrets.Files) string, mode os.FileMode) func(*testing.T, secrets.Files) {
		return func(t *testing.T, f secrets.Files) {
			if err := os.Chmod(path(f), mode); err != nil {
				t.Fatal(err)
			}
		}
	}
	key := func(f secrets.Files) string { return f.Key }
	for name, c := range map[string]struct {
		spoil func(*testing.T, secrets.Files)
		want  string
	}{
		"C9 no certificate":    {func(_ *testing.T, f secrets.Files) { _ = os.Remove(f.Certificate) }, "no such file"},
		"C9 no key":            {func(_ *testing.T, f secrets.Files) { _ = os.Remove(f.Key) }, "no such file"},
		"C9 no authority":      {func(_ *testing.T, f secrets.Files) { _ = os.Remove(f.Authorities) }, "no such file"},
		"C9 empty certificate": {func(t *testing.T, f secrets.Files) { secretstest.Replace(t, f.Certificate, nil) }, "cert.pem"},
		"C9 empty authority":   {func(t *testing.T, f secrets.Files) { secretstest.Replace(t, f.Authorities, nil) }, "no PEM certificate"},
		"C9 another key":       {func(t *testing.T, f secrets.Files) { secretstest.Replace(t, f.Key, other.Issue(t).Key) }, "private key does not match"},
		"C9 the authority first": {func(t *testing.T, f secrets.Files) {
			secretstest.Replace(t, f.Certificate, append(secretstest.PEM(authority), good.Certificate...))
		}, "the first certificate must be the one of the key"},
		"C9 another authority":        {func(t *testing.T, f secrets.Files) { secretstest.Replace(t, f.Authorities, secretstest.PEM(other)) }, "unknown authority"},
		"C9 a key as authority":       {func(t *testing.T, f secrets.Files) { secretstest.Replace(t, f.Authorities, good.Key) }, "contains a PRIVATE KEY"},
		"C9 a peer as authority":      {func(t *testing.T, f secrets.Files) { secretstest.Replace(t, f.Authorities, good.Certificate) }, "not a CA certificate"},
		"C9 expired":                  {with(secretstest.Valid(-2*time.Hour, -time.Hour)), "expired"},
		"C9 not yet valid":            {with(secretstest.Valid(time.Hour/2, time.Hour)), "not valid before"},
		"C9 no name":                  {with(secretstest.URIs()), "names no role"},
		"C9 two names":                {named("lookupd://test/peer", "lookupd://other/peer"), "2 lookupd:// names"},
		"C9 another role":             {named("lookupd://test/client"), `the role "client"`},
		"C9 no role":                  {named("lookupd://test"), "is not lookupd://CLUSTER/ROLE"},
		"C9 no cluster":               {named("lookupd:///peer"), "is not lookupd://CLUSTER/ROLE"},
		"C9 more than a node":         {named("lookupd://test/peer/a/b"), "is not lookupd://CLUSTER/ROLE"},
		"C9 a query":                  {named("lookupd://test/peer?a"), "is not lookupd://CLUSTER/ROLE"},
		"C9 a user":                   {named("lookupd://me@test/peer"), "is not lookupd://CLUSTER/ROLE"},
		"C9 for servers only":         {with(secretstest.Usage(x509.ExtKeyUsageServerAuth)), "incompatible key usage"},
		"C9 for clients only":         {with(secretstest.Usage(x509.ExtKeyUsageClientAuth)), "incompatible key usage"},
		"C9 key that all read":        {mode(key, 0o644), "others can read it: chmod 0600"},
		"C9 key that all write":       {mode(key, 0o602), "others can write it"},
		"C9 authority that all write": {mode(func(f secrets.Files) string { return f.Authorities }, 0o666), "others can write it"},
		"C9 a pipe for a key": {func(t *testing.T, f secrets.Files) {
			if err := os.Remove(f.Key); err != nil {
				t.Fatal(err)
			}
			if err := syscall.Mkfifo(f.Key, 0o600); err != nil {
				t.Fatal(err)
			}
		}, "use a regular file"},
		"C9 a log": {func(t *testing.T, f secrets.Files) {
			if err := os.Truncate(f.Key, 1<<30); err != nil {
				t.Fatal(err)
			}
		}, "longer than"},
	} {
		t.Run(name, func(t *testing.T) {
			files := secretstest.Write(t, t.TempDir(), good, secretstest.PEM(authority))
			if _, err := files.Load(time.Now()); err != nil {
				t.Fatalf("before: %v", err)
			}
			c.spoil(t, files)
			_, err := files.Load(time.Now())
			if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), ".pem") {
				t.Fatalf("got %v, want %q and a file's name", err, c.want)
			}
			for line := range strings.Lines(string(good.Key)) {
				if line = strings.TrimSpace(line); len(line) > 10 && strings.Contains(err.Error(), line) && !strings.Contains(line, "PRIVATE KEY") {
					t.Errorf("the key is in the error: %v", err)
				}
			}
		})
	}
}

// A clock that was never set must not keep a peer from starting: dates are all
// that cannot be checked then.
func TestClockThatIsOff(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	for name, now := range map[string]time.Time{
		"C10 a clock at 1970": time.Unix(0, 0),
		"C10 a clock at 2100": time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
	} {
		t.Run(name, func(t *testing.T) {
			files := secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(authority))
			c, err := files.Load(now)
			if err != nil {
				t.Fatal(err)
			}
			if warning := c.Warning(now); !strings.Contains(warning, "clock") {
				t.Errorf("warning %q", warning)
			}
			secretstest.Replace(t, files.Authorities, secretstest.PEM(secretstest.NewAuthority(t)))
			if _, err := files.Load(now); err == nil {
				t.Error("nothing else is checked")
			}
		})
	}
}

func TestCertificateEnds(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	pair := authority.Issue(t, secretstest.Valid(-time.Hour, 10*time.Minute))
	c, err := secretstest.Write(t, t.TempDir(), pair, secretstest.PEM(authority)).Load(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if left := time.Until(c.Ends()); left < 9*time.Minute || left > 10*time.Minute {
		t.Errorf("ends in %v", left)
	}
	for _, w := range []struct {
		after time.Duration
		want  string
	}{{0, "ends soon"}, {time.Hour, "has expired"}} {
		if warning := c.Warning(time.Now().Add(w.after)); !strings.Contains(warning, w.want) {
			t.Errorf("after %v: %q", w.after, warning)
		}
	}
}

func TestShortLivedCertificateWarnsOnlyWhenItsRenewalIsOverdue(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	pair := authority.Issue(t, secretstest.Valid(-time.Minute, 19*time.Minute))
	c, err := secretstest.Write(t, t.TempDir(), pair, secretstest.PEM(authority)).Load(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Lifetime().Round(time.Minute); got != 20*time.Minute {
		t.Errorf("the lifetime is %v", got)
	}
	for after, warns := range map[time.Duration]bool{12 * time.Minute: false, 16 * time.Minute: true} {
		if warning := c.Warning(time.Now().Add(after)); (warning != "") != warns {
			t.Errorf("after %v: %q", after, warning)
		}
	}
}

// What Kubernetes hands over: links, and files of root that the group reads.
func TestFilesThroughLinks(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	files := secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(authority))
	if os.Geteuid() == 0 {
		if err := os.Chmod(files.Key, 0o440); err != nil {
			t.Fatal(err)
		}
	}
	link := filepath.Join(t.TempDir(), "key.pem")
	if err := os.Symlink(files.Key, link); err != nil {
		t.Fatal(err)
	}
	files.Key = link
	if _, err := files.Load(time.Now()); err != nil {
		t.Fatal(err)
	}
}

func TestCheckAcceptsOnlyPeersOfTheCluster(t *testing.T) {
	t.Parallel()
	ca := secretstest.NewAuthority(t)
	own, err := secretstest.Write(t, t.TempDir(), ca.Issue(t), secretstest.PEM(ca)).Load(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	intermediate := ca.Issue(t, func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true })
	indirect := (&secretstest.Authority{Certificate: intermediate.TLS(t)}).Issue(t)
	foreignCA := secretstest.SelfSigned(t, func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true })
	foreign := (&secretstest.Authority{Certificate: foreignCA.TLS(t)}).Issue(t)
	type pairs = []secretstest.Pair
	for name, tt := range map[string]struct {
		chain pairs
		valid bool
	}{
		"peer":              {pairs{ca.Issue(t)}, true},
		"intermediate CA":   {pairs{indirect, intermediate}, true},
		"no certificate":    {nil, false},
		"brings its own CA": {pairs{foreign, foreignCA}, false},
		"another role":      {pairs{ca.Issue(t, secretstest.URIs("lookupd://test/client"))}, false},
		"another cluster":   {pairs{ca.Issue(t, secretstest.URIs("lookupd://other/peer"))}, false},
	} {
		var chain []*x509.Certificate
		for _, pair := range tt.chain {
			chain = append(chain, pair.TLS(t).Leaf)
		}
		if _, err := own.Check(chain, x509.ExtKeyUsageClientAuth, time.Now()); (err == nil) != tt.valid {
			t.Errorf("%s: Check() = %v", name, err)
		}
	}
}

// A rotation begins and ends with a change of the CAs alone, and a renewal keeps the key.
func TestChangeOfOneFileIsNoticed(t *testing.T) {
	t.Parallel()
	ca := secretstest.NewAuthority(t)
	peer := secretstest.Write(t, t.TempDir(), ca.Issue(t), secretstest.PEM(ca))
	server := secretstest.WriteServer(t, t.TempDir(), ca.Issue(t, secretstest.Host("localhost")))
	for path, load := range map[string]func(time.Time) (*secrets.Certificates, error){
		peer.Authorities: peer.Load, peer.Certificate: peer.Load, server.Certificate: server.Load,
	} {
		before, err := load(time.Now())
		if err != nil {
			t.Fatal(err)
		}
		secretstest.Replace(t, path, append(read(t, path), secretstest.PEM(secretstest.NewAuthority(t))...))
		if after, err := load(time.Now()); err != nil || after.Same(before) {
			t.Errorf("%s: the change is not noticed, or the error is %v", path, err)
		}
	}
}

func TestPlaceholderAcceptsNoPeer(t *testing.T) {
	t.Parallel()
	ca := secretstest.NewAuthority(t)
	current, err := secrets.Placeholder(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range []*x509.Certificate{ca.Issue(t).TLS(t).Leaf, current.Own().Leaf} {
		if _, err := current.Check([]*x509.Certificate{leaf}, x509.ExtKeyUsageClientAuth, time.Now()); err == nil {
			t.Errorf("%s was accepted", leaf.Subject)
		}
	}
}

// Package lookupd_test holds what is asserted about the repository as a whole.
package lookupd_test

import (
	"encoding/json"
	"errors"
	"go/build"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/lookupd/lookupd/"

// arrows lists, for each folder, the folders of this module that it may import.
// Imports go one way: cmd -> tcpproto, httpapi, status -> session -> cluster ->
// fsm -> store -> registry. Folders below cluster, cmd and internal have lines of their own.
var arrows = map[string][]string{
	"registry":            {},
	"internal/api":        {"registry"},
	"internal/clients":    {"internal/api", "registry"},
	"internal/health":     {"internal/api", "internal/text", "registry"},
	"internal/memo":       {},
	"internal/fallback":   {"store", "registry"},
	"internal/files":      {},
	"internal/localtoken": {},
	"internal/logring":    {},
	"internal/nsqapi": {
		"internal/api", "internal/netstack", "internal/rate", "internal/secrets", "internal/nsqstats", "registry",
	},
	"internal/nsqdtest": {"internal/memnet", "internal/netstack", "internal/nsqstats", "internal/v1", "registry"},
	"internal/nsqstats": {"internal/text", "registry"},
	"internal/periodic": {},
	"internal/memnet":   {"internal/netstack", "internal/tcp"},
	"internal/netstack": {},
	"internal/netmap":   {"internal/values", "registry"},
	"internal/rate":     {},
	"internal/repair": {
		"internal/logring", "internal/nsqapi", "internal/nsqstats", "internal/periodic", "store", "registry",
	},
	"internal/secrets":    {"internal/api", "internal/files"},
	"internal/supervisor": {"internal/api", "internal/localtoken", "internal/v1"},
	"internal/tcp":        {},
	"internal/text":       {"internal/api", "registry"},
	"internal/testutil":   {"internal/api", "internal/localtoken", "internal/supervisor", "registry"},
	"internal/v1":         {},
	"internal/values":     {},
	"store":               {"registry"},
	"fsm":                 {"store", "registry"},
	"cluster/peerpb":      {},
	"cluster/transport": {
		"cluster/peerpb", "registry", "internal/secrets", "internal/logring", "internal/periodic", "internal/tcp",
		"internal/netstack",
	},
	"cluster/offline": {"fsm", "store", "registry"},
	"cluster/orphans": {"store", "registry"},
	"cluster/membership": {
		"store", "registry", "internal/secrets", "internal/logring", "internal/periodic", "internal/tcp",
		"internal/netstack",
	},
	// cluster is consensus and membership. It reaches the status and the duties only as its Application.
	"cluster": {
		"cluster/transport", "cluster/membership", "cluster/offline", "cluster/orphans", "cluster/peerpb", "fsm",
		"store", "registry", "internal/api", "internal/logring", "internal/periodic", "internal/secrets",
		"internal/netstack",
	},
	"internal/status": {
		"session", "cluster", "cluster/orphans", "cluster/peerpb", "cluster/transport", "store", "registry",
		"internal/api", "internal/clients", "internal/health", "internal/memo", "internal/nsqapi", "internal/periodic",
	},
	"internal/duty": {
		"store", "registry", "internal/logring", "internal/nsqapi", "internal/periodic", "internal/repair",
	},
	"session": {
		"cluster", "fsm", "store", "registry", "internal/api", "internal/fallback", "internal/logring",
		"internal/periodic", "internal/nsqapi", "internal/rate", "internal/tcp",
	},
	"tcpproto": {
		"session", "cluster", "fsm", "store", "registry", "internal/api", "internal/clients", "internal/logring",
		"internal/rate", "internal/tcp", "internal/netstack",
	},
	"httpapi": {
		"internal/clients", "internal/fallback", "internal/periodic", "internal/secrets", "cluster/orphans",
		"session", "cluster", "fsm", "store", "registry", "internal/api", "internal/health", "internal/logring",
		"internal/memo", "internal/netmap", "internal/nsqapi", "internal/tcp", "internal/values", "internal/netstack",
	},
	"cmd/internal": {},
	"cmd/lookupd": {
		"cmd/internal", "tcpproto", "httpapi", "session", "cluster", "cluster/offline", "fsm", "store", "registry",
		"internal/api", "internal/files", "internal/logring", "internal/memo", "internal/netmap", "internal/nsqapi",
		"internal/clients", "internal/nsqstats", "internal/periodic", "internal/secrets", "internal/tcp",
		"internal/localtoken", "internal/values", "internal/netstack", "internal/status", "internal/duty",
	},
	// lookupctl is an HTTP client and imports neither httpapi nor cluster. It needs the storage packages only to read
	// backups and the data directories of stopped peers.
	"cmd/lookupctl": {
		"cmd/internal", "cluster/offline", "fsm", "store", "registry", "internal/api", "internal/files",
		"internal/health", "internal/netmap", "internal/nsqapi", "internal/nsqstats", "internal/periodic",
		"internal/secrets", "internal/supervisor", "internal/tcp", "internal/text", "internal/v1", "internal/values",
		"internal/localtoken",
	},
}

// standardOnly lists the folders that import the standard library alone.
var standardOnly = []string{
	"registry", "internal/api", "internal/logring", "internal/nsqapi", "internal/secrets", "internal/supervisor",
	"internal/v1", "internal/values",
}

// forbidden lists imports from outside that a folder must not have.
var forbidden = map[string][]string{
	"internal/status": {"github.com/hashicorp/raft", "go.etcd.io/bbolt"},
	"internal/duty":   {"github.com/hashicorp/raft", "go.etcd.io/bbolt"},
	"tcpproto":        {"github.com/hashicorp/raft", "go.etcd.io/bbolt"},
	"httpapi":         {"github.com/hashicorp/raft", "go.etcd.io/bbolt"},
	"session":         {"github.com/hashicorp/raft", "go.etcd.io/bbolt"},
}

type goPackage struct {
	ImportPath string
	Imports    []string
}

func TestImports(t *testing.T) {
	packages := listPackages(t, "./...")
	if len(packages) < len(arrows) {
		t.Fatalf("go list found %d packages only", len(packages))
	}
	for _, p := range packages {
		path, ok := strings.CutPrefix(p.ImportPath, module)
		if !ok {
			continue // this package
		}
		folder := folderOf(path)
		allowed, known := arrows[folder]
		if !known {
			t.Errorf("%s: folder %q has no arrows: add it to the table, with what it may import", p.ImportPath, folder)
		}
		for _, imported := range p.Imports {
			if inside, ok := strings.CutPrefix(imported, module); ok {
				if to := folderOf(inside); to != folder && !slices.Contains(allowed, to) {
					t.Errorf("%s imports %s: %s may import %v", p.ImportPath, imported, folder, allowed)
				}
			} else if slices.Contains(standardOnly, folder) && strings.Contains(imported, ".") {
				t.Errorf("%s imports %s: %s needs the standard library only", p.ImportPath, imported, folder)
			}
			for _, never := range forbidden[folder] {
				if imported == never || strings.HasPrefix(imported, never+"/") {
					t.Errorf("%s imports %s", p.ImportPath, imported)
				}
			}
		}
	}
}

// TestServerHasNoCodeOfWhy also covers indirect imports.
func TestServerHasNoCodeOfWhy(t *testing.T) {
	const why = module + "cmd/lookupctl/internal/why"
	for program, want := range map[string]bool{"./cmd/lookupd": false, "./cmd/lookupctl": true} {
		linked := listPackages(t, "-deps", program)
		if got := slices.ContainsFunc(linked, func(p goPackage) bool { return p.ImportPath == why }); got != want {
			t.Errorf("%s links %s: %t, want %t", program, why, got, want)
		}
	}
}

// TestClusterLinksNoApplication also covers indirect imports.
func TestClusterLinksNoApplication(t *testing.T) {
	inCluster, inDaemon := listPackages(t, "-deps", "./cluster"), listPackages(t, "-deps", "./cmd/lookupd")
	for _, name := range []string{"clients", "duty", "health", "nsqapi", "repair", "status"} {
		isNamed := func(p goPackage) bool { return p.ImportPath == module+"internal/"+name }
		if slices.ContainsFunc(inCluster, isNamed) {
			t.Errorf("cluster links internal/%s", name)
		}
		if !slices.ContainsFunc(inDaemon, isNamed) {
			t.Errorf("lookupd does not link internal/%s: update this test if the package was renamed", name)
		}
	}
}

func TestHealthDoesNoIO(t *testing.T) {
	pure := strings.Fields("cmp encoding/json errors fmt iter maps math " +
		"net/netip net/url regexp slices strconv strings time unicode")
	impure := regexp.MustCompile(`\b(time\.(Now|Since|Until|Sleep|After|Tick|New)|fmt\.(Print|Fprint|Scan))\w*`)
	dirs := []string{
		"cmd/lookupctl/internal/why", "internal/health", "internal/api", "internal/nsqstats", "internal/text",
	}
	for _, dir := range dirs {
		pkg, err := build.ImportDir(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, imported := range pkg.Imports {
			inside, _ := strings.CutPrefix(imported, module)
			if inside != "registry" && !slices.Contains(dirs, inside) && !slices.Contains(pure, imported) {
				t.Errorf("%s imports %s, which is not known to be free of I/O", dir, imported)
			}
		}
		for _, name := range pkg.GoFiles {
			source, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if call := impure.Find(source); call != nil {
				t.Errorf("%s/%s uses %s", dir, name, call)
			}
		}
	}
}

// folderOf returns the folder in arrows that a package belongs to.
func folderOf(path string) string {
	parts := strings.SplitN(path, "/", 3)
	if len(parts) > 1 && slices.Contains([]string{"cluster", "cmd", "internal"}, parts[0]) {
		return parts[0] + "/" + parts[1]
	}
	return parts[0]
}

func listPackages(t *testing.T, args ...string) []goPackage {
	t.Helper()
	out, err := exec.Command("go", append([]string{"list", "-json=ImportPath,Imports"}, args...)...).Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %v\n%s", err, exit.Stderr)
		}
		t.Fatal(err)
	}
	var packages []goPackage
	for decoder := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p goPackage
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			return packages
		} else if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
}

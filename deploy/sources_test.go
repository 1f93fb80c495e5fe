package deploy_test

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

// checkoutFiles returns the paths, from the root of the checkout, that git ls-files prints with some arguments.
func checkoutFiles(t *testing.T, args ...string) (files []string) {
	t.Helper()
	if _, err := os.Stat("../.git"); err != nil {
		testutil.SkipMissing(t, "a git checkout")
	}
	out, err := run(t, "..", "git", append([]string{"ls-files", "-z"}, args...)...)
	if err != nil || out == "" {
		t.Fatalf("git ls-files %q lists nothing: %v\n%s", args, err, out)
	}
	for file := range strings.SplitSeq(strings.TrimSuffix(out, "\x00"), "\x00") {
		// git also lists a file whose deletion is not staged, and the directory of a nested repository.
		if info, err := os.Stat("../" + file); err == nil && !info.IsDir() {
			files = append(files, file)
		}
	}
	return files
}

// sources returns all files of the checkout, including new ones that git does not track yet.
func sources(t *testing.T) []string {
	t.Helper()
	return checkoutFiles(t, "--cached", "--others", "--exclude-standard")
}

// pages returns the text of the tracked pages that describe today's code, by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, file := range checkoutFiles(t, "*.md", ":!CHANGELOG.md", ":!*/testdata/*") {
		all[file] = read(t, "../"+file)
	}
	return all
}

var (
	// pathWord matches a word that may be a path or a pattern of paths. A URL is one word.
	pathWord = regexp.MustCompile(`[\w.*/:-]*[\w*]`)
	// sourceFile and sourceTree match relative paths: that of a source file, and any in a directory that has code.
	sourceFile = regexp.MustCompile(`^[a-z*][^:]*\.(go|proto|js|sh)$`)
	sourceTree = regexp.MustCompile(
		`^(cluster|cmd|deploy|discovery|fsm|httpapi|internal|registry|session|store|tcpproto|test)/[^:]+$`)
	// decoration matches the dots that begin a relative path, and a line number after it.
	decoration = regexp.MustCompile(`^(\.\.?/)+|:[\d-]+$`)
	// symbol matches the exported name that may follow the path of a package.
	symbol = regexp.MustCompile(`\.[A-Z][\w.]*$`)
)

// shortPaths returns the paths of files and of their directories, with any number of leading directories left out.
func shortPaths(files []string) (paths []string) {
	for _, file := range files {
		parts := strings.Split(file, "/")
		for from := range parts {
			for to := from + 1; to <= len(parts); to++ {
				paths = append(paths, path.Join(parts[from:to]...))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// missingSources returns the words of a text that name a source file or directory, and match none of the paths.
func missingSources(text string, paths []string) (missing []string) {
	exists := func(pattern string) bool {
		return slices.ContainsFunc(paths, func(p string) bool {
			matches, err := path.Match(pattern, p)
			return err == nil && matches
		})
	}
	for _, word := range pathWord.FindAllString(text, -1) {
		name := decoration.ReplaceAllString(word, "")
		isSource := sourceFile.MatchString(name) || sourceTree.MatchString(name)
		if isSource && !exists(name) && !exists(symbol.ReplaceAllString(name, "")) {
			missing = append(missing, word)
		}
	}
	return missing
}

func TestPagesNameOnlySourcesThatExist(t *testing.T) {
	paths := shortPaths(sources(t))
	for page, text := range pages(t) {
		for _, name := range missingSources(text, paths) {
			t.Errorf("%s names %s, which does not exist", page, name)
		}
	}
}

func TestMovedSourceCountsAsMissing(t *testing.T) {
	paths := shortPaths([]string{"httpapi/internal/front/listener.go"})
	const present = "`front/listener.go`, listen*.go, [it](../../httpapi/internal/), httpapi/internal/front.Server, " +
		"https://example.com/raft/api.go, Node.js. "
	const gone = "See `httpapi/listener.go`, `./httpapi/front` and conn.go:12."
	want := []string{"httpapi/listener.go", "./httpapi/front", "conn.go:12"}
	if got := missingSources(present+gone, paths); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPagesNameOnlyTestsThatExist(t *testing.T) {
	var tests []string
	declaration := regexp.MustCompile(`(?m)^func (\w+)\(`)
	for _, file := range sources(t) {
		if strings.HasSuffix(file, "_test.go") {
			for _, match := range declaration.FindAllStringSubmatch(read(t, "../"+file), -1) {
				tests = append(tests, match[1])
			}
		}
	}
	mention := regexp.MustCompile(`\b(Test|Fuzz|Benchmark)[A-Z]\w+`)
	for page, text := range pages(t) {
		for _, name := range mention.FindAllString(text, -1) {
			// As with go test -run, the beginning of a name stands for several tests.
			if !slices.ContainsFunc(tests, func(test string) bool { return strings.HasPrefix(test, name) }) {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
	}
}

func TestEveryDecisionRecordIsInTheIndex(t *testing.T) {
	index := read(t, "../docs/dev/adr/README.md")
	for _, record := range glob(t, "../docs/dev/adr/[0-9]*.md") {
		if name := filepath.Base(record); !strings.Contains(index, "]("+name+")") {
			t.Errorf("docs/dev/adr/README.md has no line for %s", name)
		}
	}
}

package deploy_test

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkoutFiles returns the paths of the checkout's files from its root, including new ones that git does not ignore.
func checkoutFiles(t *testing.T) (files []string) {
	t.Helper()
	out, err := run(t, "..", "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		t.Fatal(err, out)
	}
	for file := range strings.SplitSeq(strings.TrimSuffix(out, "\x00"), "\x00") {
		if _, err := os.Stat("../" + file); err == nil { // git lists a deleted file until the deletion is staged.
			files = append(files, file)
		}
	}
	return files
}

// pagesOf returns the text of the pages that describe today's code, by path.
func pagesOf(t *testing.T, files []string) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for _, file := range files {
		if path.Ext(file) == ".md" && file != "CHANGELOG.md" && !strings.Contains(file, "/testdata/") {
			pages[file] = read(t, "../"+file)
		}
	}
	return pages
}

var (
	// pathWord matches a word that may be a path or a pattern of paths. A URL is one word.
	pathWord = regexp.MustCompile(`[\w.*/:-]*[\w*]`)
	// sourceFile and sourceTree match relative paths: that of a source file, and any in a directory that has code.
	sourceFile = regexp.MustCompile(`^[^/:][^:]*\.(go|proto|js|sh)$`)
	sourceTree = regexp.MustCompile(
		`^(cluster|cmd|deploy|discovery|fsm|httpapi|internal|registry|session|store|tcpproto|test)/[^:]+$`)
	// leadingDots matches the beginning of a path that is relative to its page or to a module.
	leadingDots = regexp.MustCompile(`^(\.\.?/)+`)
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
		name := leadingDots.ReplaceAllString(word, "")
		isSource := sourceFile.MatchString(name) || sourceTree.MatchString(name)
		if isSource && !exists(name) && !exists(symbol.ReplaceAllString(name, "")) {
			missing = append(missing, word)
		}
	}
	return missing
}

func TestPagesNameOnlySourcesThatExist(t *testing.T) {
	files := checkoutFiles(t)
	paths := shortPaths(files)
	for page, text := range pagesOf(t, files) {
		for _, name := range missingSources(text, paths) {
			t.Errorf("%s names %s, which does not exist", page, name)
		}
	}
}

func TestMovedSourceCountsAsMissing(t *testing.T) {
	paths := shortPaths([]string{"httpapi/internal/front/listener.go"})
	const present = "`front/listener.go`, listen*.go, [it](../../httpapi/internal/), httpapi/internal/front.Server, " +
		"https://example.com/raft/api.go. "
	const gone = "See `httpapi/listener.go`, `./httpapi/front` and conn.go."
	want := []string{"httpapi/listener.go", "./httpapi/front", "conn.go"}
	if got := missingSources(present+gone, paths); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPagesNameOnlyTestsThatExist(t *testing.T) {
	files := checkoutFiles(t)
	var tests []string
	declaration := regexp.MustCompile(`(?m)^func (\w+)\(`)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			for _, match := range declaration.FindAllStringSubmatch(read(t, "../"+file), -1) {
				tests = append(tests, match[1])
			}
		}
	}
	mention := regexp.MustCompile(`\b(Test|Fuzz|Benchmark)[A-Z]\w+`)
	for page, text := range pagesOf(t, files) {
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

// Command typecheck reports type errors in packages as they would be built for another platform.
// Unlike go vet and go build, it does not compile their dependencies for that platform, which takes minutes.
//
//	typecheck MODULE-DIR GOOS GOARCH PACKAGE...
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"os/exec"
	"path/filepath"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 5 {
		log.Fatal("usage: typecheck MODULE-DIR GOOS GOARCH PACKAGE...")
	}
	if err := check(os.Args[1], os.Args[2], os.Args[3], os.Args[4:]...); err != nil {
		log.Fatal(err)
	}
}

// listedPackage is the output of go list for one package.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	Standard        bool
	// ImportMap translates the import paths of vendored packages.
	ImportMap map[string]string
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

func check(dir, goos, goarch string, patterns ...string) error {
	list := exec.Command("go", append([]string{"list", "-C", dir, "-deps", "-json"}, patterns...)...)
	list.Env, list.Stderr = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0"), os.Stderr
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	fset, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
	// The go command lists each package after its dependencies.
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var pkg listedPackage
		if err := decoder.Decode(&pkg); err != nil {
			return err
		}
		if checked[pkg.ImportPath] != nil {
			continue
		}
		files := make([]*ast.File, len(pkg.GoFiles))
		for i, name := range pkg.GoFiles {
			files[i], err = parser.ParseFile(fset, filepath.Join(pkg.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
		}
		config := types.Config{
			IgnoreFuncBodies: pkg.Standard,
			Sizes:            types.SizesFor("gc", goarch),
			Importer: importerFunc(func(path string) (*types.Package, error) {
				return checked[cmp.Or(pkg.ImportMap[path], path)], nil
			}),
		}
		if checked[pkg.ImportPath], err = config.Check(pkg.ImportPath, fset, files, nil); err != nil {
			return fmt.Errorf("%s/%s: %w", goos, goarch, err)
		}
	}
	return nil
}

// Command apidiff fails if the exported API of a module is incompatible with that of an
// earlier checkout. Unlike golang.org/x/exp/cmd/apidiff, whose comparison it uses, it
// follows a type that has moved to another package and left an alias behind.
package main

import (
	"fmt"
	"go/types"
	"log"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// accepted lists the incompatible changes since the latest release that CHANGELOG.md explains, such
// as a rise of fsm.NewestFormat. Each entry is a whole message of apidiff.
var accepted []string

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apidiff OLD-MODULE-DIR NEW-MODULE-DIR")
	}
	changes, err := incompatibleChanges(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	if len(changes) > 0 {
		log.Fatalf("incompatible changes in %s:\n%s", os.Args[2], strings.Join(changes, "\n"))
	}
}

func incompatibleChanges(oldDir, newDir string) ([]string, error) {
	before, err := load(oldDir)
	if err != nil {
		return nil, err
	}
	after, err := load(newDir)
	if err != nil {
		return nil, err
	}
	var changes []string
	for _, change := range apidiff.ModuleChanges(before, after).Changes {
		if !change.Compatible && !slices.Contains(accepted, change.Message) {
			changes = append(changes, change.Message)
		}
	}
	slices.Sort(changes)
	return changes, nil
}

// load returns the importable packages of the module in dir.
func load(dir string) (*apidiff.Module, error) {
	const mode = packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedModule
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, "./...")
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 || len(loaded) == 0 {
		return nil, fmt.Errorf("cannot load the packages in %s", dir)
	}
	module := &apidiff.Module{Path: loaded[0].Module.Path}
	for _, pkg := range loaded {
		if pkg.Name != "main" && !isInternal(pkg.Types) {
			adoptAliasedTypes(pkg.Types)
			module.Packages = append(module.Packages, pkg.Types)
		}
	}
	return module, nil
}

// adoptAliasedTypes makes each internal type that pkg exports through an alias appear to be
// declared in pkg. Otherwise apidiff would compare its import path, which callers cannot
// see, and ignore its fields and methods, which they can.
func adoptAliasedTypes(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		alias, ok := pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !alias.Exported() {
			continue
		}
		if target, ok := types.Unalias(alias.Type()).(*types.Named); ok && isInternal(target.Obj().Pkg()) {
			*target.Obj() = *types.NewTypeName(alias.Pos(), pkg, name, target)
		}
	}
}

func isInternal(pkg *types.Package) bool {
	return pkg != nil && slices.Contains(strings.Split(pkg.Path(), "/"), "internal")
}

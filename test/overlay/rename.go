package overlay

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"
)

// rename appends "Original" to the name of a declaration in the package at dir. edited holds the changed files by path.
func rename(edited map[string]string, dir, name string) error {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	for _, path := range paths {
		text, err := read(edited, path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		if id := declarations(file)[name]; id != nil && !strings.HasSuffix(path, "_test.go") {
			end := id.End() - file.FileStart
			edited[path] = text[:end] + "Original" + text[end:]
			return nil
		}
	}
	return fmt.Errorf("%w: %s does not declare %s", ErrNoPlace, dir, name)
}

// declarations returns the top-level functions, methods, constants and variables of a file by name.
func declarations(file *ast.File) map[string]*ast.Ident {
	found := map[string]*ast.Ident{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch d := node.(type) {
		case *ast.FuncDecl:
			name := d.Name.Name
			if d.Recv != nil {
				name = strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*") + "." + name
			}
			found[name] = d.Name
			return false
		case *ast.ValueSpec:
			for _, id := range d.Names {
				found[id.Name] = id
			}
			return false
		}
		return true
	})
	return found
}

// read returns the text of a file after the earlier edits.
func read(edited map[string]string, path string) (string, error) {
	if text, ok := edited[path]; ok {
		return text, nil
	}
	source, err := os.ReadFile(path)
	return string(source), err
}

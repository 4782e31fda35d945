package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

const readingManifests = "reading the manifests"

// manifestFlags name the input of apply, diff and delete.
type manifestFlags struct {
	paths     []string
	recursive bool
	skip      bool
}

func (f *manifestFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.paths, "filename", "f", nil, "manifest `file`, directory, or - for stdin; can be repeated")
	cmd.Flags().BoolVarP(&f.recursive, "recursive", "R", false, "also read subdirectories")
	cmd.Flags().BoolVar(&f.skip, "skip-unsupported", false, "leave out the objects of kinds that drover does not support, such as an Ingress")
}

// required is the argument check of a command that takes only manifests.
func (f *manifestFlags) required(cmd *cobra.Command, args []string) error {
	if len(f.paths) == 0 {
		return errors.New("name the manifests with -f")
	}
	return noArgs(cmd, args)
}

// expand replaces each directory by the manifests in it, in the order of their names.
func (f *manifestFlags) expand() (names []string, err error) {
	for _, root := range f.paths {
		if strings.HasPrefix(root, "https://") || strings.HasPrefix(root, "http://") {
			return nil, errors.New("-f takes no URL: download it first, or pipe it to -f -")
		}
		if info, err := os.Stat(root); root == "-" || err != nil || !info.IsDir() {
			names = append(names, root)
			continue
		}
		before := len(names)
		err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil || name == "." {
				return err
			}
			hidden := strings.HasPrefix(entry.Name(), ".")
			if entry.IsDir() && (hidden || !f.recursive) {
				return fs.SkipDir
			}
			if !entry.IsDir() && !hidden && slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name))) {
				names = append(names, filepath.Join(root, name))
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", root, err)
		}
		if len(names) == before {
			return nil, fmt.Errorf("%s has no .yaml, .yml or .json file; only -R reads subdirectories", root)
		}
	}
	return names, nil
}

// readManifests reads and validates the input. It returns the objects, and the request that applies them.
func (c *cli) readManifests(f manifestFlags) (manifest.Set, *droverv1.ApplyObjectsRequest, error) {
	names, err := f.expand()
	if err != nil {
		return manifest.Set{}, nil, inputError(readingManifests, err)
	}
	req, left := &droverv1.ApplyObjectsRequest{Namespace: c.namespace, SkipUnsupported: f.skip}, int64(manifest.MaxSize)
	var files []manifest.File
	for _, name := range names {
		file, err := c.readFile(name, left+1)
		if left -= int64(len(file.Data)); left < 0 {
			err = fmt.Errorf("with %s, the input is larger than the limit of %s", file.Name, units.Size(manifest.MaxSize))
		}
		if err != nil {
			return manifest.Set{}, nil, inputError(readingManifests, err)
		}
		files = append(files, file)
		req.Files = append(req.Files, &droverv1.ManifestFile{Name: strings.ToValidUTF8(file.Name, "?"), Data: file.Data})
	}
	set, err := manifest.Options{Namespace: c.namespace, SkipUnsupported: f.skip}.Parse(files, state.MaxFeatureLevel)
	if err != nil {
		return set, nil, manifest.APIError(err)
	}
	return set, req, nil
}

// readFile reads up to limit bytes of a file, or of stdin if the name is -.
func (c *cli) readFile(name string, limit int64) (manifest.File, error) {
	r := c.in
	if name == "-" {
		name = "stdin"
	} else {
		f, err := os.Open(name)
		if err != nil {
			return manifest.File{}, err
		}
		defer f.Close()
		r = f
	}
	data, err := io.ReadAll(io.LimitReader(r, limit))
	return manifest.File{Name: name, Data: data}, err
}

func refsOf(set manifest.Set) (refs []*droverv1.ObjectRef) {
	for _, o := range set.Objects {
		refs = append(refs, &droverv1.ObjectRef{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name})
	}
	return refs
}

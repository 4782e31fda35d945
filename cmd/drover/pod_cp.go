package main

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

func (c *cli) podCopy() *cobra.Command {
	container := ""
	cmd := &cobra.Command{
		Use:   "cp SOURCE TARGET",
		Short: "Copy files into or out of a pod",
		Long: `Copies a file or directory between this host and a container of a running pod. Exactly one argument is POD:PATH.
If the target is a directory, the source is copied into it, as with cp.

Files copied into a pod belong to root. Files copied out belong to you. The container does not need tar.`,
		Example: "  drover pod cp redis:/etc/redis/redis.conf .\n  drover pod cp ./site shop:/srv -c web",
		Args:    argCount(2, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			from, out := podPath(args[0], container)
			to, in := podPath(args[1], container)
			if !out && !in { // beside a POD:PATH, a/b:c is a local path
				from, out = namespacedPath(args[0], container)
				to, in = namespacedPath(args[1], container)
			}
			from.Pod, to.Pod = c.podName(from.Pod), c.podName(to.Pod)
			switch {
			case out && !in:
				return copyFromPod(ctx, client, from, args[1])
			case in && !out:
				return copyToPod(ctx, client, args[0], to)
			}
			return &api.Error{Code: api.InvalidArgument, Why: "exactly one argument must be POD:PATH, and the other a local path", Cure: "see drover pod cp --help"}
		}),
	}
	cmd.Flags().StringVarP(&container, "container", "c", "", "container `name` (default: the first)")
	c.addNamespaceFlag(cmd)
	return cmd
}

// namespacedPath parses kubectl's NAMESPACE/POD:PATH.
func namespacedPath(text, container string) (api.Path, bool) {
	namespace, rest, _ := strings.Cut(text, "/")
	path, ok := podPath(rest, container)
	path.Pod = state.QualifiedName(namespace, path.Pod)
	return path, ok && namespace != "" && !strings.HasPrefix(namespace, ".")
}

// podPath parses POD:PATH. A local path that contains a colon must be written as ./a:b.
func podPath(text, container string) (api.Path, bool) {
	pod, path, ok := strings.Cut(text, ":")
	if !ok || pod == "" || strings.HasPrefix(pod, ".") || strings.Contains(pod, "/") {
		return api.Path{}, false
	}
	return api.Path{Pod: pod, Container: container, Path: path}, true
}

// copyFromPod unpacks files from a pod. os.Root keeps their symlinks from escaping the target.
func copyFromPod(ctx context.Context, client *api.Client, from api.Path, target string) error {
	dir, name := filepath.Dir(target), filepath.Base(target)
	if info, err := os.Stat(target); err == nil && info.IsDir() {
		dir, name = target, path.Base(path.Join("/", from.Path))
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return inputError("copying to "+target, err)
	}
	defer root.Close()
	in, out := io.Pipe()
	go func() { out.CloseWithError(client.CopyFrom(ctx, from, out)) }()
	err = unpackInto(root, name, tar.NewReader(in))
	in.CloseWithError(errors.New("the reader has stopped"))
	return err
}

// unpackInto unpacks a tar archive that has a single top-level entry, and renames that entry to name.
func unpackInto(root *os.Root, name string, from *tar.Reader) error {
	for {
		h, err := from.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		_, below, _ := strings.Cut(path.Clean(h.Name), "/")
		at := filepath.Join(name, below)
		mode := h.FileInfo().Mode().Perm()
		switch h.Typeflag {
		case tar.TypeDir:
			if err := root.Mkdir(at, mode|0o700); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
		case tar.TypeSymlink:
			if err := root.Symlink(h.Linkname, at); err != nil {
				return err
			}
		case tar.TypeReg:
			f, err := root.OpenFile(at, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, mode)
			if err != nil {
				return err
			}
			_, err = io.Copy(f, from)
			if err := errors.Join(err, f.Close()); err != nil {
				return err
			}
		}
	}
}

// copyToPod sends a file or directory. If the target is a directory, the source goes into it. Otherwise it gets the target's
// name.
func copyToPod(ctx context.Context, client *api.Client, source string, to api.Path) error {
	if _, err := os.Lstat(source); err != nil {
		return inputError("copying "+source, err)
	}
	resolved, err := filepath.EvalSymlinks(source)
	if err != nil {
		return inputError("copying "+source, err)
	}
	into := func(dir, name string) error {
		in, out := io.Pipe()
		go func() { out.CloseWithError(packFrom(resolved, name, out)) }()
		defer in.CloseWithError(errors.New("the reader has stopped"))
		at := to
		at.Path = dir
		return client.CopyTo(ctx, at, in)
	}
	target := path.Join("/", to.Path)
	absolute, err := filepath.Abs(source)
	if err != nil {
		return err
	}
	err = into(target, filepath.Base(absolute))
	missing, failed := errors.AsType[*api.Error](err)
	if failed && (missing.Code == api.NotFound || missing.Code == api.FailedPrecondition) && !strings.HasSuffix(to.Path, "/") && target != "/" {
		return into(path.Dir(target), path.Base(target)) // the target is not a directory
	}
	return err
}

// packFrom writes a tar archive of source, whose top-level entry is called name.
func packFrom(source, name string, w io.Writer) error {
	t := tar.NewWriter(w)
	err := filepath.WalkDir(source, func(at string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		link := ""
		switch mode := info.Mode(); {
		case mode&fs.ModeSymlink != 0:
			if link, err = os.Readlink(at); err != nil {
				return err
			}
		case !mode.IsRegular() && !mode.IsDir():
			return fmt.Errorf("%s: only files, directories and symbolic links can be copied", at)
		}
		h, err := tar.FileInfoHeader(info, link)
		if err != nil {
			return err
		}
		h.Name = path.Join(name, filepath.ToSlash(strings.TrimPrefix(at, source)))
		if err := t.WriteHeader(h); err != nil || !info.Mode().IsRegular() {
			return err
		}
		f, err := os.Open(at)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.CopyN(t, f, h.Size)
		return err
	})
	return errors.Join(err, t.Close())
}

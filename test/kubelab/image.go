package kubelab

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/sync/errgroup"
)

// Images that every node has.
const (
	BusyboxImage = "localhost/busybox:1"
	pauseImage   = "localhost/pause:1"
	coreDNSImage = "localhost/coredns:1"
)

// Image is a container image that is put together in memory, since a lab has no registry.
type Image struct {
	Name       string
	Layers     [][]byte // tar archives
	Entrypoint []string
	User       string
	Volumes    map[string]struct{} // as VOLUME declares them
}

// Archive returns the images as docker save would, without compression.
func Archive(images ...Image) ([]byte, error) {
	files := map[string][]byte{}
	add := func(content []byte) v1.Hash {
		hash := v1.Hash{Algorithm: "sha256", Hex: fmt.Sprintf("%x", sha256.Sum256(content))}
		files[hash.Hex] = content
		return hash
	}
	var manifest tarball.Manifest
	for _, image := range images {
		entry := tarball.Descriptor{RepoTags: []string{image.Name}}
		config := v1.ConfigFile{
			OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
			Config: v1.Config{Entrypoint: image.Entrypoint, User: image.User, Volumes: image.Volumes, Env: []string{"PATH=" + systemPath}},
		}
		for _, layer := range image.Layers {
			hash := add(layer)
			entry.Layers, config.RootFS.DiffIDs = append(entry.Layers, hash.Hex), append(config.RootFS.DiffIDs, hash)
		}
		text, err := json.Marshal(config)
		if err != nil {
			return nil, err
		}
		entry.Config = add(text).Hex
		manifest = append(manifest, entry)
	}
	text, err := json.Marshal(manifest)
	if err != nil {
		return nil, err
	}
	files["manifest.json"] = text
	return pack(files)
}

// pack returns a tar archive of the entries without content, followed by the files, which are executable.
func pack(files map[string][]byte, entries ...tar.Header) ([]byte, error) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		entries = append(entries, tar.Header{Name: name, Mode: 0o755, Size: int64(len(files[name]))})
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, entry := range entries {
		if err := w.WriteHeader(&entry); err != nil {
			return nil, err
		}
		if _, err := w.Write(files[entry.Name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}

// ProgramLayer returns a layer that holds a static program as /bin/NAME.
func ProgramLayer(name, path string, entries ...tar.Header) ([]byte, error) {
	program, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	bin := tar.Header{Typeflag: tar.TypeDir, Name: "bin/", Mode: 0o755}
	return pack(map[string][]byte{"bin/" + name: program}, append([]tar.Header{bin}, entries...)...)
}

// BusyboxLayer returns a layer with BusyBox, its commands and /tmp.
func (l *Lab) BusyboxLayer(ctx context.Context) ([]byte, error) {
	list, err := exec.CommandContext(ctx, l.plan.busybox(), "--list").Output()
	if err != nil {
		return nil, fmt.Errorf("listing the commands of BusyBox: %w", err)
	}
	entries := []tar.Header{{Typeflag: tar.TypeDir, Name: "tmp/", Mode: 0o1777}}
	for name := range strings.FieldsSeq(string(list)) {
		if name != "busybox" {
			entries = append(entries, tar.Header{Typeflag: tar.TypeSymlink, Name: "bin/" + name, Linkname: "busybox", Mode: 0o777})
		}
	}
	return ProgramLayer("busybox", l.plan.busybox(), entries...)
}

// systemImages returns the archive that a node needs before it can run pods.
func (l *Lab) systemImages(ctx context.Context) ([]byte, error) {
	busybox, err := l.BusyboxLayer(ctx)
	if err != nil {
		return nil, err
	}
	coreDNS, err := ProgramLayer("coredns", l.plan.coreDNS())
	if err != nil {
		return nil, err
	}
	return Archive(
		Image{Name: BusyboxImage, Layers: [][]byte{busybox}},
		Image{Name: pauseImage, Layers: [][]byte{busybox}, Entrypoint: []string{"sleep", "inf"}, User: "65535:65535"},
		Image{Name: coreDNSImage, Layers: [][]byte{coreDNS}, Entrypoint: []string{"coredns"}},
	)
}

// Import loads an image archive into the containerd of every node.
func (l *Lab) Import(ctx context.Context, archive []byte) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, node := range l.Nodes() {
		group.Go(func() error { return l.importOn(ctx, node, bytes.NewReader(archive)) })
	}
	return group.Wait()
}

func (l *Lab) importOn(ctx context.Context, node string, archive io.Reader) error {
	argv := []string{"ctr", "--namespace", "k8s.io", "images", "import", "-"}
	_, err := output(l.Exec(ctx, node, argv...), archive, node, argv)
	return err
}

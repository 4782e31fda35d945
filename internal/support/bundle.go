package support

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/units"
)

const (
	// maxCollecting limits how many nodes are asked at once.
	maxCollecting = 16
	// maxFiles limits how many files are accepted from one node.
	maxFiles = 64
	// Excluded names what no bundle contains.
	Excluded = "keys, join tokens, registry credentials, OTEL headers, and pods' memory, files, logs, env values, commands, probe requests and annotation values"
)

// Request says what to put into a bundle.
type Request struct {
	Agent api.SupportCollector // the local agent
	// Local is the name of the local node. Its files are always included.
	Local string
	// Fallback collects the local files that the agent did not send.
	Fallback func(ctx context.Context, send func(*droverv1.SupportFile) error) error
	Others   []api.Node
	Timeout  time.Duration // for each node, and again for Fallback
	Problems []Problem     // those that the caller already knows
	Version  string
	Now      time.Time
}

// Index describes a bundle. It is the file index.json.
type Index struct {
	Version  string    `json:"version"` // of the command that wrote it
	Created  time.Time `json:"created"`
	Files    []File    `json:"files"`
	Problems []Problem `json:"problems"`
	Excluded string    `json:"excluded"`
}

// File is a file in a bundle.
type File struct {
	Path  string `json:"path"`
	Bytes int    `json:"bytes"`
}

// Problem says why a file or a directory is missing or incomplete.
type Problem struct {
	Path string `json:"path"`
	Why  string `json:"why"`
}

// bundle is a tar.gz in memory. Its methods may be called concurrently.
type bundle struct {
	root string // the directory that holds all files
	room int    // bytes left of MaxTotal

	mu    sync.Mutex
	tar   *tar.Writer
	index Index
	seen  map[string]bool
}

// Build collects a bundle, and returns it as a tar.gz with one directory of that name. Whatever fails or hangs becomes a problem
// in the index; the error is only that ctx has ended.
func Build(ctx context.Context, name string, r Request) ([]byte, Index, error) {
	var archive bytes.Buffer
	compressed := gzip.NewWriter(&archive)
	b := &bundle{
		root: name, room: MaxTotal, tar: tar.NewWriter(compressed), seen: map[string]bool{},
		index: Index{Version: r.Version, Created: r.Now.UTC().Truncate(time.Second), Files: []File{}, Problems: append([]Problem{}, r.Problems...), Excluded: Excluded},
	}
	ask := func(req *droverv1.CollectRequest) collectFunc {
		return func(ctx context.Context, send func(*droverv1.SupportFile) error) error {
			return r.Agent.CollectSupport(ctx, req, send)
		}
	}
	var local sync.WaitGroup
	local.Go(func() { b.receive(ctx, "mesh", r.Timeout, ask(&droverv1.CollectRequest{Mesh: true})) })
	if dir := "nodes/" + r.Local; !b.receive(ctx, dir, r.Timeout, ask(&droverv1.CollectRequest{})) {
		b.receive(ctx, dir, r.Timeout, r.Fallback)
	}
	local.Wait() // these come first, in case the others fill the bundle
	var others []string
	for _, n := range r.Others {
		if n.State == api.NodeDead || n.State == api.NodeLeft {
			b.report("nodes/"+n.Name, "the node's state is "+string(n.State))
			continue
		}
		others = append(others, "nodes/"+n.Name)
	}
	b.receiveAll(ctx, others, r.Timeout, func(dir string) collectFunc { return ask(&droverv1.CollectRequest{Node: path.Base(dir)}) })
	slices.SortFunc(b.index.Files, func(a, b File) int { return cmp.Compare(a.Path, b.Path) })
	slices.SortStableFunc(b.index.Problems, func(a, b Problem) int { return cmp.Compare(a.Path, b.Path) })
	index, err := json.MarshalIndent(b.index, "", "  ")
	err = errors.Join(ctx.Err(), err, b.write("index.json", append(index, '\n')), b.tar.Close(), compressed.Close())
	return archive.Bytes(), b.index, err
}

type collectFunc = func(ctx context.Context, send func(*droverv1.SupportFile) error) error

// validName keeps a node from writing outside its directory.
var validName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,63}$`) })

// receive adds the files that from sends to a directory, and reports whether it has sent them all.
func (b *bundle) receive(ctx context.Context, dir string, timeout time.Duration, from collectFunc) bool {
	return b.receiveAll(ctx, []string{dir}, timeout, func(string) collectFunc { return from })
}

func (b *bundle) receiveAll(ctx context.Context, dirs []string, timeout time.Duration, from func(dir string) collectFunc) bool {
	answers := task.TellAll(ctx, dirs, task.Bounds{Timeout: timeout, AtOnce: maxCollecting}, func(ctx context.Context, dir string) error {
		count := 0
		return from(dir)(ctx, func(f *droverv1.SupportFile) error {
			if count++; count > maxFiles || !validName().MatchString(f.GetName()) {
				return fmt.Errorf("the agent sent too many files, or the invalid name %q", f.GetName())
			}
			return b.add(dir+"/"+f.GetName(), f)
		})
	})
	for _, a := range answers {
		if a.TimedOut() {
			b.report(a.Node, fmt.Sprintf("the agent did not answer within %s", timeout))
		} else if a.Err != nil {
			b.report(a.Node, a.Err.Error())
		}
	}
	return answers.FirstErr() == nil
}

func (b *bundle) add(name string, f *droverv1.SupportFile) error {
	data, problem := f.GetData(), f.GetProblem()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.seen[name] {
		return nil
	}
	if len(data) > b.room {
		data, problem = nil, "the bundle has reached its limit of "+units.Size(MaxTotal)
	}
	if problem != "" {
		b.index.Problems = append(b.index.Problems, Problem{name, strings.ReplaceAll(problem, "\n", "; ")})
		if len(data) == 0 {
			return nil
		}
	}
	b.seen[name], b.room, b.index.Files = true, b.room-len(data), append(b.index.Files, File{name, len(data)})
	return b.write(name, data)
}

func (b *bundle) report(dir, why string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.index.Problems = append(b.index.Problems, Problem{dir + "/", why})
}

func (b *bundle) write(name string, data []byte) error {
	if err := b.tar.WriteHeader(&tar.Header{Name: path.Join(b.root, name), Mode: 0o600, Size: int64(len(data)), ModTime: b.index.Created}); err != nil {
		return err
	}
	_, err := b.tar.Write(data)
	return err
}

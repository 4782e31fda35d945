//go:build root

package host

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// script is a pod whose containers run programs of testdata/scripts. They check from the inside that a move has changed nothing;
// see harness.py. In the image "python" they are in /scripts.
type script struct {
	t      *testing.T
	m      *mesh
	pod    api.Pod
	pauses int
}

// scriptPod returns the manifest of a pod that has the name of the one script that it runs.
func scriptPod(name string) []byte {
	return fmt.Appendf(nil, `
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - {name: main, image: python, command: [python3, -B, /scripts/%s.py]}
`, strings.ReplaceAll(name, "_", "-"), name)
}

// script starts such a pod. All of its containers must pause equally often.
func (m *mesh) script(t *testing.T, site string, manifest []byte) *script {
	t.Helper()
	m.loadPython(t)
	return &script{t: t, m: m, pod: m.run(t, site, manifest)}
}

// loadPython gives all sites the image "python", once.
func (m *mesh) loadPython(t *testing.T) {
	t.Helper()
	m.loadWithScripts(t, "python", "python3")
}

// loadWithScripts gives all sites an image of these packages, once.
func (m *mesh) loadWithScripts(t *testing.T, name string, packages ...string) {
	t.Helper()
	var loading errgroup.Group
	for site, client := range m.clients {
		if _, err := client.InspectImage(t.Context(), name, site); err == nil {
			continue
		}
		base, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, packages...)
		require.NoError(t, err)
		loading.Go(func() error {
			r, w := io.Pipe()
			defer r.Close()
			go func() { w.CloseWithError(writeWithScripts(w, base)) }()
			_, err := client.LoadImage(t.Context(), api.LoadImage{Name: name, Node: site}, r)
			return err
		})
	}
	require.NoError(t, loading.Wait())
}

// writeWithScripts writes the tar file at base, with testdata/scripts added.
func writeWithScripts(w io.Writer, base string) error {
	f, err := os.Open(base)
	if err != nil {
		return err
	}
	defer f.Close()
	in, out := tar.NewReader(f), tar.NewWriter(w)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.CopyN(out, in, header.Size); err != nil {
			return err
		}
	}
	scripts, err := os.ReadDir("testdata/scripts")
	if err != nil {
		return err
	}
	for _, entry := range scripts {
		text, err := os.ReadFile("testdata/scripts/" + entry.Name())
		if err != nil {
			return err
		}
		if err := out.WriteHeader(&tar.Header{Name: "./scripts/" + entry.Name(), Mode: 0o644, Size: int64(len(text))}); err != nil {
			return err
		}
		if _, err := out.Write(text); err != nil {
			return err
		}
	}
	return out.Close()
}

// during waits until all containers are in their next pause, calls do, and lets them continue.
func (s *script) during(do func()) {
	s.t.Helper()
	s.pauses++
	s.await(fmt.Sprintf("PAUSED %d\n", s.pauses))
	do()
	pod := s.m.awaitSettled(s.t, s.pod.Name)
	pid := s.m.processes(s.t, pod.Node, pod.UID, "*")[0]
	require.NoError(s.t, os.WriteFile(fmt.Sprintf("/proc/%s/root/dev/shm/resume-%d", pid, s.pauses), nil, 0o644))
}

// move moves the pod during its next pause.
func (s *script) move(to string, o api.MoveOptions) (report api.Report) {
	s.t.Helper()
	s.during(func() {
		var err error
		report, err = s.m.clients[to].Migrate(s.t.Context(), s.pod.Name, to, o, &watcher{t: s.t})
		require.NoError(s.t, err)
	})
	return report
}

// finish waits for the end of all scripts, and returns their output. The test fails if one of their checks has.
func (s *script) finish() string {
	s.t.Helper()
	output := s.await("FINISHED\n")
	if strings.Contains(output, "FAILED ") {
		s.t.Fatalf("the pod has noticed a difference:\n%s", output)
	}
	return output
}

// await waits until all containers have written a line, and returns their output.
func (s *script) await(line string) (output string) {
	s.t.Helper()
	var ended bool
	eventually(s.t, s.pod.Name+" writes "+line, func() error {
		pod, err := s.m.clients["ams"].GetPod(s.t.Context(), s.pod.Name)
		if err != nil {
			return err
		}
		output = ""
		for _, c := range pod.Containers {
			if c.Init {
				continue
			}
			var log strings.Builder
			if err := s.m.clients[pod.Node].PodLogs(s.t.Context(), pod.Name, api.LogOptions{Container: c.Name}, api.LinesTo{W: &log}); err != nil {
				return err
			}
			output += fmt.Sprintf("container %s:\n%s", c.Name, log.String())
			if !strings.Contains(log.String(), line) {
				if ended = c.State == "Exited" || strings.Contains(log.String(), "FINISHED\n"); ended {
					return nil
				}
				return errors.New(output)
			}
		}
		return nil
	})
	if ended {
		s.t.Fatalf("a script has ended before it wrote %q:\n%s", line, output)
	}
	return output
}

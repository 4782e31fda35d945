package pod

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/state"
)

// redact keeps the values of Secrets out of the error of a container's start or restore. Such errors reach events and the
// committed state.
func (r *Runtime) redact(uid, container string, failure error) error {
	s, err := r.spec(uid)
	if err == nil {
		s, err = r.asStarted(s, container)
	}
	if err != nil { // then no path was expanded either
		return failure
	}
	return s.redact(container, failure)
}

// MaskSecrets replaces the values of a pod's Secrets in what one of its containers has printed, line by line. Its variables have
// the values of its start, and its volumes the current ones.
func (r *Runtime) MaskSecrets(uid, container, text string) string {
	current, needed := r.Inputs(uid)
	started, err := r.asStarted(Spec{UID: uid}, container)
	if err != nil || needed && current == nil {
		return ""
	}
	lines := slices.Concat(secretLines(current), secretLines(started.inputs))
	slices.SortFunc(lines, func(a, b string) int { return len(b) - len(a) }) // one may begin with another
	var pairs []string
	for _, line := range lines {
		if line != "" && strings.Contains(text, line) {
			pairs = append(pairs, line, "***")
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

func secretLines(in *podconfig.Inputs) (lines []string) {
	if in == nil {
		return nil
	}
	for ref, o := range in.Objects {
		if !strings.HasPrefix(ref, podconfig.Ref{Kind: state.ObjectSecret}.String()) {
			continue
		}
		for _, value := range o.Data {
			for line := range strings.Lines(string(value)) {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines
}

// redact keeps only the cause of an error if a path depends on a Secret. Replacing the value would not do: runc and the
// kernel quote, split and shorten paths.
func (s Spec) redact(container string, failure error) error {
	paths := s.secretPaths(container)
	if len(paths) == 0 {
		return failure
	}
	cause := "it failed"
	causes := []string{"executable file not found"}
	for errno := unix.EPERM; errno <= unix.EDQUOT; errno++ {
		causes = append(causes, errno.Error())
	}
	if i := slices.IndexFunc(causes, func(known string) bool { return strings.Contains(failure.Error(), ": "+known) }); i >= 0 {
		cause = causes[i]
	}
	return fmt.Errorf("%s; the details are withheld, because a Secret is part of the path %s", cause, strings.Join(paths, " and of "))
}

// secretPaths returns the program, PATH and subPathExprs of a container, unexpanded, if they depend on a Secret.
func (s Spec) secretPaths(container string) []string {
	if s.inputs == nil {
		return nil
	}
	c := s.Manifest.container(container)
	_, all := s.environment(c, ImageConfig{})
	public := *s.inputs
	public.Objects = maps.Clone(public.Objects)
	maps.DeleteFunc(public.Objects, func(ref string, _ podconfig.Object) bool {
		return strings.HasPrefix(ref, podconfig.Ref{Kind: state.ObjectSecret}.String())
	})
	s.inputs = &public
	_, harmless := s.environment(c, ImageConfig{})
	return slices.DeleteFunc(pathsOf(c, s.container(container).Image), func(path string) bool { return s.expand(path, all) == s.expand(path, harmless) })
}

// pathsOf returns the paths in a container's manifest that can refer to variables.
func pathsOf(c *corev1.Container, image ImageConfig) []string {
	words := slices.Concat(c.Command, image.Entrypoint, c.Args, []string{""})
	paths := []string{words[0], "$(PATH)"}
	for _, m := range c.VolumeMounts {
		paths = append(paths, m.SubPathExpr)
	}
	return paths
}

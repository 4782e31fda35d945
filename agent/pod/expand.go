package pod

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
)

// defaultPath is the PATH that Docker and containerd give an image that sets none.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// arguments returns a container's command line. The manifest's command replaces the image's entrypoint, and its args
// replace the image's Cmd. The image's Cmd is used only with the image's entrypoint.
func (s Spec) arguments(c *corev1.Container, image ImageConfig, values map[string]string) ([]string, error) {
	var args []string
	for _, words := range [][]string{c.Command, c.Args} {
		for _, word := range words {
			args = append(args, s.expand(word, values))
		}
	}
	if len(c.Command) == 0 {
		if len(c.Args) == 0 {
			args = image.Cmd
		}
		args = append(append([]string{}, image.Entrypoint...), args...)
	}
	if len(args) == 0 || args[0] == "" {
		return nil, errors.New("its image has no entrypoint or command: set a command in the manifest")
	}
	return args, nil
}

// environment returns a container's environment: the image's, overridden by those of Services and then by the manifest's. Only
// the last two can be referenced with $(NAME).
func (s Spec) environment(c *corev1.Container, image ImageConfig) (list []string, values map[string]string) {
	values = map[string]string{}
	env := variables{index: map[string]int{}}
	env.set("PATH", defaultPath)
	for _, v := range image.Env {
		name, value, _ := strings.Cut(v, "=")
		env.set(name, value)
	}
	env.set("HOSTNAME", s.Hostname)
	for _, name := range slices.Sorted(maps.Keys(s.services)) {
		values[name] = s.services[name]
		env.set(name, values[name])
	}
	for name, value := range s.variables(c, values) {
		env.set(name, value)
	}
	return env.list, values
}

// variables yields the manifest's variables in order, those of envFrom first, and records them in values.
func (s Spec) variables(c *corev1.Container, values map[string]string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		set := func(name, value string) bool {
			values[name] = value
			return yield(name, value)
		}
		for _, from := range c.EnvFrom {
			for _, v := range s.known().EnvFrom(from) {
				if !set(v.Name, v.Value) {
					return
				}
			}
		}
		for _, v := range c.Env {
			if value, ok := s.valueOf(c, v, values); ok && !set(v.Name, value) {
				return
			}
		}
	}
}

// valueOf returns the value of a variable, which may refer to earlier ones. A missing optional key has none.
func (s Spec) valueOf(c *corev1.Container, v corev1.EnvVar, earlier map[string]string) (string, bool) {
	switch {
	case v.ValueFrom == nil:
		return s.expand(v.Value, earlier), true
	case isKeyRef(v.ValueFrom):
		return s.known().Value(v.ValueFrom)
	}
	return s.downward(c, v.ValueFrom), true
}

func isKeyRef(from *corev1.EnvVarSource) bool {
	return from.ConfigMapKeyRef != nil || from.SecretKeyRef != nil
}

// Limits of a container's environment. The sizes are the kernel's, in bytes; see execve(2).
const (
	maxVariable    = 128 << 10
	maxEnvironment = 2 << 20
	maxVariables   = 10000
)

// checkEnvironment finds values that a process can't be given. runc would quote them in its error.
func (s Spec) checkEnvironment(c *corev1.Container) error {
	size, count := 0, 0
	for name, value := range s.variables(c, map[string]string{}) {
		length := len(name) + len("=") + len(value)
		if length >= maxVariable || strings.Contains(value, "\x00") || !utf8.ValidString(value) {
			return fmt.Errorf("variable %s is not text of less than %d KiB; mount it as a file instead", name, maxVariable>>10)
		}
		if size, count = size+length, count+1; size > maxEnvironment || count > maxVariables {
			return fmt.Errorf("its environment exceeds %d MiB or %d variables", maxEnvironment>>20, maxVariables)
		}
	}
	for _, m := range c.VolumeMounts {
		if _, err := s.subPath(c, m); err != nil {
			return err
		}
	}
	return nil
}

// expandLiterals expands a probe's command as the kubelet does: with the values that the manifest spells out. A variable
// that has a valueFrom is empty (ExpandContainerCommandOnlyStatic in kubernetes/kubernetes).
func (s Spec) expandLiterals(command []string, env []corev1.EnvVar) (expanded []string) {
	values := map[string]string{}
	for _, v := range env {
		values[v.Name] = v.Value
	}
	for _, word := range command {
		expanded = append(expanded, s.expand(word, values))
	}
	return expanded
}

// variables is a list of NAME=value, in the order in which the names were first set.
type variables struct {
	list  []string
	index map[string]int
}

func (v *variables) set(name, value string) {
	if _, ok := v.index[name]; !ok {
		v.index[name], v.list = len(v.list), append(v.list, "")
	}
	v.list[v.index[name]] = name + "=" + value
}

// expand replaces $(NAME) with its value and $$ with $. It leaves an unknown reference unchanged. See
// https://kubernetes.io/docs/tasks/inject-data-application/define-interdependent-environment-variables/
func (s Spec) expand(text string, values map[string]string) string {
	var out strings.Builder
	for {
		before, rest, ok := strings.Cut(text, "$")
		out.WriteString(before)
		if !ok || out.Len() > maxEnvironment { // references can double a value again and again, and execve refuses this much
			return out.String()
		}
		if after, ok := strings.CutPrefix(rest, "$"); ok {
			out.WriteByte('$')
			text = after
			continue
		}
		name, after, closed := strings.Cut(strings.TrimPrefix(rest, "("), ")")
		value, known := values[name]
		if strings.HasPrefix(rest, "(") && closed && (known || s.KubeletEnv) { // older pods expand the inside of an unknown reference
			if !known {
				value = "$(" + name + ")"
			}
			out.WriteString(value)
			text = after
			continue
		}
		out.WriteByte('$')
		text = rest
	}
}

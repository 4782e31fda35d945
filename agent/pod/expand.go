package pod

import (
	"errors"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// defaultPath is the PATH that Docker and containerd give an image that sets none.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// arguments returns a container's command line. The manifest's command replaces the image's entrypoint, and its args
// replace the image's Cmd. The image's Cmd is used only with the image's entrypoint.
func arguments(c *corev1.Container, image ImageConfig, values map[string]string) ([]string, error) {
	var args []string
	for _, words := range [][]string{c.Command, c.Args} {
		for _, word := range words {
			args = append(args, expand(word, values))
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

// environment returns a container's environment: the image's, overridden by the manifest's. Only the manifest's values
// can be referenced with $(NAME).
func (s Spec) environment(c *corev1.Container, image ImageConfig) (list []string, values map[string]string) {
	values = map[string]string{}
	var env variables
	env.set("PATH", defaultPath)
	for _, v := range image.Env {
		name, value, _ := strings.Cut(v, "=")
		env.set(name, value)
	}
	env.set("HOSTNAME", s.Hostname)
	for i := range c.Env {
		v := &c.Env[i]
		if v.ValueFrom != nil {
			values[v.Name] = s.downward(c, v.ValueFrom)
		} else {
			values[v.Name] = expand(v.Value, values) // may refer to earlier variables
		}
		env.set(v.Name, values[v.Name])
	}
	return env, values
}

// expandLiterals expands a probe's command as the kubelet does: with the values that the manifest spells out. A variable
// that has a valueFrom is empty (ExpandContainerCommandOnlyStatic in kubernetes/kubernetes).
func expandLiterals(command []string, env []corev1.EnvVar) (expanded []string) {
	values := map[string]string{}
	for _, v := range env {
		values[v.Name] = v.Value
	}
	for _, word := range command {
		expanded = append(expanded, expand(word, values))
	}
	return expanded
}

// variables is a list of NAME=value, in the order in which the names were first set.
type variables []string

func (v *variables) set(name, value string) {
	for i, old := range *v {
		if strings.HasPrefix(old, name+"=") {
			(*v)[i] = name + "=" + value
			return
		}
	}
	*v = append(*v, name+"="+value)
}

// expand replaces $(NAME) with its value and $$ with $. It leaves an unknown reference unchanged. See
// https://kubernetes.io/docs/tasks/inject-data-application/define-interdependent-environment-variables/
func expand(text string, values map[string]string) string {
	var out strings.Builder
	for {
		before, rest, ok := strings.Cut(text, "$")
		out.WriteString(before)
		if !ok {
			return out.String()
		}
		if after, ok := strings.CutPrefix(rest, "$"); ok {
			out.WriteByte('$')
			text = after
			continue
		}
		name, after, closed := strings.Cut(strings.TrimPrefix(rest, "("), ")")
		value, known := values[name]
		if strings.HasPrefix(rest, "(") && closed && known {
			out.WriteString(value)
			text = after
			continue
		}
		out.WriteByte('$')
		text = rest
	}
}

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// A portPair is an argument of port-forward.
type portPair struct {
	local  uint16 // 0 means any
	remote string // a number or a name
}

// parsePortPair reads REMOTE, LOCAL:REMOTE or :REMOTE.
func parsePortPair(text string) (pair portPair, err error) {
	local, remote, both := strings.Cut(text, ":")
	if !both {
		remote = local
	} else if local == "" {
		local = "0"
	}
	number, err := strconv.ParseUint(local, 10, 16)
	if err != nil || len(validation.IsDNS1123Label(remote)) > 0 {
		return pair, fmt.Errorf("%.40q is not PORT, LOCAL:PORT or :PORT; a port with a name needs the colon", text)
	}
	if n, err := strconv.ParseUint(remote, 10, 64); errors.Is(err, strconv.ErrRange) || err == nil && (n == 0 || n > 65535) {
		return pair, fmt.Errorf("%.40s is not a port from 1 to 65535", remote)
	}
	return portPair{uint16(number), remote}, nil
}

// forwardArguments returns the target, which is empty with -l, and the ports.
func (c *cli) forwardArguments(args []string) (target string, pairs []portPair, err error) {
	if c.selector == "" && len(args) > 0 {
		target, args = args[0], args[1:]
	}
	if len(args) == 0 {
		return "", nil, errors.New("name a pod and a port")
	}
	if _, err := parsePortPair(args[0]); err != nil && len(args) > 1 && resource.KindOf(target) != "" && !strings.ContainsAny(target, "/.") {
		target, args = target+"/"+args[0], args[1:]
	}
	for _, arg := range args {
		pair, err := parsePortPair(arg)
		if err != nil {
			return "", nil, err
		}
		pairs = append(pairs, pair)
	}
	return target, pairs, nil
}

// resolve picks a pod of the target, and finds the number of a port in it.
func (f *forwarder) resolve(ctx context.Context, remote string) (*droverv1.PortTarget, error) {
	name, err := f.onePod(ctx, f.lookup, f.target, true)
	if err != nil {
		return nil, err
	}
	port := intstr.Parse(remote)
	if kind, service, ok := strings.Cut(f.target, "/"); ok && resource.KindOf(kind) == "Service" {
		it, err := f.findOne(ctx, f.lookup, "Service", service, search{manifests: true})
		if err != nil {
			return nil, err
		}
		if port, err = targetPort(it, port); err != nil {
			return nil, err
		}
	}
	p, err := f.lookup.GetPod(ctx, name)
	if err != nil {
		return nil, err
	}
	if p.Node == "" {
		return nil, api.Errorf(api.FailedPrecondition, "", "pod %s has not started: %s", name, p.Reason)
	}
	spec := manifest.TemplateOf(state.ObjectPod, p.Manifest).Spec
	for _, container := range slices.Concat(spec.Containers, spec.InitContainers) {
		for _, declared := range container.Ports {
			if port.Type == intstr.String && declared.Name == port.StrVal && isTCP(declared.Protocol) {
				port = intstr.FromInt32(declared.ContainerPort)
			}
		}
	}
	if port.Type == intstr.String {
		return nil, api.Errorf(api.NotFound, "", "pod %s has no TCP port called %s", name, port.StrVal).WithCure("give its number")
	}
	return &droverv1.PortTarget{Pod: name, Port: uint32(port.IntVal)}, nil
}

// targetPort returns the pods' port for one of a Service.
func targetPort(service item, port intstr.IntOrString) (intstr.IntOrString, error) {
	var s corev1.Service
	_ = json.Unmarshal(service.manifest, &s) // an agent has validated it
	for _, p := range s.Spec.Ports {
		if isTCP(p.Protocol) && (port == intstr.FromInt32(p.Port) || port == intstr.FromString(p.Name)) {
			return cmp.Or(p.TargetPort, intstr.FromInt32(p.Port)), nil
		}
	}
	return port, api.Errorf(api.NotFound, "", "%s has no TCP port %s", objectName(service.ref), port.String()).
		WithCure("it has " + cmp.Or(strings.Join(service.object.GetService().GetPorts(), ", "), "none"))
}

func isTCP(p corev1.Protocol) bool { return p == "" || p == corev1.ProtocolTCP }

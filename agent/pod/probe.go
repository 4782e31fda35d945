package pod

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
)

// Probe is a periodic health check of a container. Exactly one of Exec, HTTP, TCP and GRPC is set. Fields that the manifest
// omits have Kubernetes' defaults.
type Probe struct {
	Exec []string // a command in the container; exit code 0 is a success
	HTTP *HTTPProbe
	TCP  *TCPProbe
	GRPC *GRPCProbe

	Delay   time.Duration // from the container's start to the first check
	Period  time.Duration // between two checks
	Timeout time.Duration // for one check
	Success int           // consecutive successes needed to pass
	Failure int           // consecutive failures needed to fail
	// Grace is the grace period when this probe kills the container. A negative value means the pod's.
	Grace time.Duration
}

// HTTPProbe is a GET request. A status from 200 to 399 is a success.
type HTTPProbe struct {
	Scheme  string // http or https; the certificate isn't verified
	Host    string // the pod's address when empty
	Port    int
	Path    string   // starts with a slash, and includes the query
	Headers []Header // may include Host
}

// Header is one header of an HTTP request.
type Header struct{ Name, Value string }

// TCPProbe succeeds when a connection is accepted.
type TCPProbe struct {
	Host string // the pod's address when empty
	Port int
}

// GRPCProbe calls gRPC's standard health service. The status SERVING is a success.
type GRPCProbe struct {
	Port    int
	Service string // the whole server when empty
}

// Probes holds a container's probes. A probe that is not configured is nil.
type Probes struct {
	Startup   *Probe // the others wait until it passes; a failure kills the container
	Liveness  *Probe // a failure kills the container
	Readiness *Probe // reports whether the container can serve
	PostStart *Hook  // runs once before all probes; a failure kills the container
}

// Probes returns the probes of a container in the manifest. To run them, use [Spec.Probes].
func (m *Manifest) Probes(container string) Probes { return Spec{Manifest: m}.Probes(container) }

// Probes returns the probes of a container, with their commands expanded for this pod.
func (s Spec) Probes(container string) Probes {
	c := s.Manifest.container(container)
	if c == nil {
		return Probes{}
	}
	postStart, _ := hooks(c)
	return Probes{
		PostStart: postStart,
		Startup:   s.newProbe(c.StartupProbe, c),
		Liveness:  s.newProbe(c.LivenessProbe, c),
		Readiness: s.newProbe(c.ReadinessProbe, c),
	}
}

func (s Spec) newProbe(requested *corev1.Probe, c *corev1.Container) *Probe {
	if requested == nil {
		return nil
	}
	p := &Probe{
		Delay:   seconds(requested.InitialDelaySeconds, 0),
		Period:  seconds(requested.PeriodSeconds, 10),
		Timeout: seconds(requested.TimeoutSeconds, 1),
		Success: int(orElse(requested.SuccessThreshold, 1)),
		Failure: int(orElse(requested.FailureThreshold, 3)),
		Grace:   -1,
	}
	if grace := requested.TerminationGracePeriodSeconds; grace != nil {
		p.Grace = time.Duration(min(*grace, maxGrace)) * time.Second
	}
	switch {
	case requested.Exec != nil:
		p.Exec = s.expandLiterals(requested.Exec.Command, c.Env)
	case requested.TCPSocket != nil:
		port, _ := portOf(requested.TCPSocket.Port, c.Ports)
		p.TCP = &TCPProbe{Host: requested.TCPSocket.Host, Port: port}
	case requested.HTTPGet != nil:
		p.HTTP = newHTTPProbe(requested.HTTPGet, c)
	case requested.GRPC != nil:
		p.GRPC = &GRPCProbe{Port: int(requested.GRPC.Port)}
		if service := requested.GRPC.Service; service != nil {
			p.GRPC.Service = *service
		}
	}
	return p
}

func newHTTPProbe(get *corev1.HTTPGetAction, c *corev1.Container) *HTTPProbe {
	p := &HTTPProbe{Scheme: "http", Host: get.Host, Path: "/" + strings.TrimPrefix(get.Path, "/")}
	p.Port, _ = portOf(get.Port, c.Ports)
	if get.Scheme == corev1.URISchemeHTTPS {
		p.Scheme = "https"
	}
	for _, h := range get.HTTPHeaders {
		p.Headers = append(p.Headers, Header{Name: h.Name, Value: h.Value})
	}
	return p
}

func seconds(n, otherwise int32) time.Duration {
	return time.Duration(orElse(n, otherwise)) * time.Second
}

func orElse(n, otherwise int32) int32 {
	if n == 0 {
		return otherwise
	}
	return n
}

// portOf resolves a port given by number or by its name in the container.
func portOf(port intstr.IntOrString, ports []corev1.ContainerPort) (number int, ok bool) {
	if port.Type == intstr.Int {
		return port.IntValue(), len(validation.IsValidPortNum(port.IntValue())) == 0
	}
	for _, p := range ports {
		if p.Name == port.StrVal {
			return int(p.ContainerPort), true
		}
	}
	return 0, false
}

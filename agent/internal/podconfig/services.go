package podconfig

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// ServiceVariables returns the variables that the kubelet would set for the Services of a namespace that have a cluster IP.
func ServiceVariables(v state.View, namespace string) map[string]string {
	all := map[string]string{}
	for _, o := range v.Objects(state.ObjectService) {
		var s corev1.Service
		at, _ := v.ServiceAddress(o.Key())
		if o.Namespace != namespace || !at.ClusterIP.IsValid() || json.Unmarshal(o.Manifest, &s) != nil {
			continue
		}
		set := func(suffix, value string) {
			all[strings.ToUpper(strings.ReplaceAll(o.Name+"_"+suffix, "-", "_"))] = value
		}
		host := at.ClusterIP.String()
		set("SERVICE_HOST", host)
		for i, p := range s.Spec.Ports {
			port, protocol := fmt.Sprint(p.Port), strings.ToLower(string(cmp.Or(p.Protocol, corev1.ProtocolTCP)))
			link, url := "PORT_"+port+"_"+protocol, protocol+"://"+host+":"+port
			if i == 0 {
				set("SERVICE_PORT", port)
				set("PORT", url)
			}
			if p.Name != "" {
				set("SERVICE_PORT_"+p.Name, port)
			}
			set(link, url)
			set(link+"_PROTO", protocol)
			set(link+"_PORT", port)
			set(link+"_ADDR", host)
		}
	}
	return all
}

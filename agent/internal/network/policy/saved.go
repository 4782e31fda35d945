package policy

import (
	"encoding/json"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/kube"
)

// saveScope lets the next agent repair the table while the API server is down. Moved pods don't outlive a reboot, so it needs no sync.
func saveScope(file string, s kube.PolicyScope) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return durable.Replace(file, data, 0o600)
}

func loadScope(file string) (s kube.PolicyScope, err error) {
	data, err := bounded.ReadRecord(file)
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	return s, err
}

package doctor

import (
	"context"
	"fmt"
)

func checkLease(_ context.Context, _ Host, cfg Config) []Finding {
	if cfg.Lease == 0 {
		return nil
	}
	f := Finding{
		Check: "lease", Level: OK, Found: fmt.Sprintf("%s, with round trips of up to %s to other servers", cfg.Lease, cfg.ServerRTT),
		Why: "it must outlast the election of a new leader, or pods with a failover policy freeze on healthy nodes meanwhile",
	}
	if cfg.Lease < cfg.SafeLease {
		f.Level = Warn
		f.Cure = fmt.Sprintf("set lease to %s or more in %s on all servers, and restart their agents one by one", cfg.SafeLease, cfg.File)
	}
	return []Finding{f}
}

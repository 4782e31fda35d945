package doctor

import "context"

func checkTrust(_ context.Context, _ Host, cfg Config) []Finding {
	if cfg.Trust == "" {
		return nil
	}
	f := Finding{Check: "trust", Level: OK, Found: cfg.Trust, Why: "in an open mesh, one stolen host controls all pods and Secrets"}
	if cfg.Trust != "strict" {
		f.Level, f.Cure = Warn, "drover mesh trust strict"
	}
	return []Finding{f}
}

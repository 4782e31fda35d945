package pod

import (
	"context"

	"github.com/drover-mesh/drover/internal/runc"
)

// Version returns runc's version, such as "1.3.0".
func (r *Runtime) Version(ctx context.Context) (string, error) { return runc.Version(ctx, r.runc) }

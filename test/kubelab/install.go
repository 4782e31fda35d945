package kubelab

import (
	"context"
	"errors"
)

func (p *plan) checkBuild() error { return errors.New("installing drover needs its image: use --bare") }

// Install installs drover on all clusters.
func (l *Lab) Install(context.Context, func(string)) error { return l.plan.checkBuild() }

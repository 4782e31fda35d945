package lab

import (
	"context"
	"fmt"
	"os"

	"github.com/drover-mesh/drover/test/internal/testlab"
)

// removeAbandoned takes down the labs whose owner was killed before it could do so.
func removeAbandoned(ctx context.Context, progress func(string)) {
	ctx, cancel := context.WithTimeout(ctx, downTimeout)
	defer cancel()
	labs, _ := os.ReadDir(stateRoot) // it is missing while there is no lab
	for _, l := range labs {
		if !testlab.Abandoned(l.Name()) {
			continue
		}
		if err := Down(ctx, l.Name()); err != nil {
			progress(fmt.Sprintf("could not remove an abandoned lab: %v; run drover lab down --name %s", err, l.Name()))
		}
	}
}

package wrapper

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfOrders(t *testing.T) {
	want := shim.Order{Restore: []string{"--tcp-established"}, Env: []string{"PATH=/bin"}, SmallPages: true, Exit: new(137)}
	fixture.Format(t, "orders", func(dir string) error {
		c := shim.Container{Bundle: dir}
		fifo := c.RunFile(shim.OrdersFile) // a plain file keeps what is sent
		return errors.Join(os.Mkdir(filepath.Dir(fifo), 0o700), os.WriteFile(fifo, nil, 0o600), c.Send(want))
	}, func(t *testing.T, dir string) {
		orders := make(chan shim.Order, 1)
		readOrders(bytes.NewReader(fixture.Read(t, shim.Container{Bundle: dir}.RunFile(shim.OrdersFile))), orders)
		close(orders)
		require.Equal(t, want, <-orders)
	})
}

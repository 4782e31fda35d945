package filelock

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
)

// Image is the file that configs/criu/mapped-locks.patch reads among a container's images.
const Image = "mapped-locks"

// Save writes an [Image] for each container that has such locks, in the directory of its name. The pod must be frozen.
func (r Report) Save(images string) error {
	texts := map[string][]byte{}
	for _, h := range r.holders {
		text, err := h.encode(process.InnerPID)
		if err != nil {
			return err
		}
		texts[h.container] = append(texts[h.container], text...)
	}
	for container, text := range texts {
		if err := os.WriteFile(filepath.Join(images, container, Image), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (h *holder) encode(inner func(pid int) (int, error)) (text []byte, _ error) {
	if len(h.locks) > 0 {
		text = []byte("file\n")
	}
	for _, l := range h.locks {
		text = fmt.Appendf(text, "lock %d %d %d %d\n", l.kind, l.mode, l.start, l.length)
	}
	for _, m := range h.mappings {
		switch pid, err := inner(m.pid); {
		case err != nil:
			return nil, err
		case len(h.locks) > 0:
			text = fmt.Appendf(text, "mapping %d %x\n", pid, m.address)
		case m.fd >= 0:
			text = fmt.Appendf(text, "descriptor %d %x %d\n", pid, m.address, m.fd)
		}
	}
	return text, nil
}

package route

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// record is the content of the alias of a pod's host device. It survives the agent and flushes of routes and neighbours.
type record struct {
	uid   string
	addrs []netip.Addr
	state
}

func (rec record) String() string {
	s := "drover pod=" + rec.uid
	for _, addr := range rec.addrs {
		s += " addr=" + addr.String()
	}
	if rec.attached {
		s += " attached"
	}
	if rec.held {
		s += " held"
	}
	if rec.diverted.IsValid() {
		s += " diverted=" + rec.diverted.String()
	}
	if rec.gate != 0 {
		s += " gate=" + strconv.Itoa(int(rec.gate))
	}
	if rec.behind {
		s += " behind"
	}
	if rec.hasDetours {
		s += " detours"
	}
	if rec.remnant != 0 {
		s += fmt.Sprintf(" remnant=%08x epoch=%d", rec.remnant, rec.epoch)
	}
	return s
}

func parseRecord(alias string) (rec record, ok bool) {
	fields := strings.Fields(alias)
	if len(fields) < 3 || fields[0] != "drover" {
		return rec, false
	}
	for _, field := range fields[1:] {
		key, value, _ := strings.Cut(field, "=")
		var err error
		switch key {
		case "pod":
			rec.uid = value
		case "addr":
			var addr netip.Addr
			addr, err = netip.ParseAddr(value)
			rec.addrs = append(rec.addrs, addr)
		case "attached":
			rec.attached = true
		case "held":
			rec.held = true
		case "diverted":
			rec.diverted, err = netip.ParseAddr(value)
		case "gate":
			if value != "1" && value != "2" {
				return record{}, false
			}
			rec.gate = value[0] - '0'
		case "behind":
			rec.behind = true
		case "detours":
			rec.hasDetours = true
		case "remnant":
			var id uint64
			id, err = strconv.ParseUint(value, 16, 32)
			rec.remnant = uint32(id)
		case "epoch":
			rec.epoch, err = strconv.ParseUint(value, 10, 64)
		}
		if err != nil {
			return record{}, false
		}
	}
	return rec, len(rec.addrs) > 0 && uidPattern.MatchString(rec.uid) && (rec.gate != 0 || !rec.behind) && (rec.remnant != 0 || rec.epoch == 0)
}

package drills

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

const (
	maxDuration = 10 * time.Minute // of a fault and of a hold
	maxTTL      = time.Hour
	maxFaults   = 1024 // in one request, and on one node during one drill
	maxArmed    = 64
	maxName     = 512
	tokenBytes  = 16
)

// validID matches the ids of drills and faults, which name files, and points.
var validID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

func checkID(what, id string) error {
	if !validID.MatchString(id) {
		return fmt.Errorf("%s %.80q must have 1 to 64 letters, digits, '.', '_' or '-', and start with a letter or digit", what, id)
	}
	return nil
}

func checkBegin(req *droverv1.BeginDrillRequest) error {
	d := req.GetDrill()
	for _, name := range []string{d.GetName(), d.GetPod(), d.GetOrigin()} {
		if name == "" || len(name) > maxName || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
			return fmt.Errorf("the drill's name, pod and origin must each be 1 to %d bytes of printable text, not %.80q", maxName, name)
		}
	}
	if ttl := req.GetTtl().AsDuration(); ttl <= 0 || ttl > maxTTL {
		return fmt.Errorf("the ttl must be above 0 and at most %s, not %s", maxTTL, ttl)
	}
	if n := len(req.GetHaltToken()); n != tokenBytes {
		return fmt.Errorf("the halt token has %d bytes, not %d", n, tokenBytes)
	}
	return checkID("the drill's id", d.GetId())
}

// checkInject leaves the parameters of each kind of fault to the node that starts it.
func checkInject(req *droverv1.InjectFaultsRequest, r *droverv1.DrillRegistration) error {
	switch hold := req.GetHold().AsDuration(); {
	case len(req.GetFaults()) > maxFaults:
		return fmt.Errorf("a request can have at most %d faults", maxFaults)
	case hold < 0 || hold > maxDuration:
		return fmt.Errorf("the hold must be between 0 and %s, not %s", maxDuration, hold)
	case hold > 0 && req.GetPoint() == "":
		return errors.New("a hold needs a point")
	}
	for _, f := range req.GetFaults() {
		if err := checkID("the fault's id", f.GetId()); err != nil {
			return err
		}
		if d := f.GetDuration().AsDuration(); d < 0 || d > maxDuration {
			return fmt.Errorf("a fault's duration must be between 0 and %s, not %s", maxDuration, d)
		}
		if f.GetNode() != r.GetNode() && r.GetAgents()[f.GetNode()] == "" {
			return fmt.Errorf("no node is named %.80q", f.GetNode())
		}
	}
	if req.GetPoint() == "" {
		return nil
	}
	return checkID("the point", req.GetPoint())
}

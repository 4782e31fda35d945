package bgp

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	gobgp "github.com/osrg/gobgp/v4/api"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/configs"
)

const (
	// retrySeconds is the time between attempts to connect.
	retrySeconds = 3
	// deferralSeconds is how long a started speaker waits for all routers before it announces to any (RFC 4724, 4.1). A router
	// that connects later drops the routes of the previous agent before it gets the new ones. It is shorter than linger.
	deferralSeconds = 8
	// bfdLosses is how many lost BFD packets end a session.
	bfdLosses = 3
)

func (s *Speaker) addPeer(ctx context.Context, p configs.BGPPeer) error {
	password, err := readPassword(p.PasswordFile)
	if err != nil {
		return fmt.Errorf("reading the passwordFile of %s: %w", p.Address, err)
	}
	family := &gobgp.Family{Afi: gobgp.Family_AFI_IP, Safi: gobgp.Family_SAFI_UNICAST}
	if p.Address.Is6() {
		family.Afi = gobgp.Family_AFI_IP6
	}
	hold, restart := uint64(time.Duration(s.config.BGP.HoldTime).Seconds()), uint32(time.Duration(s.config.BGP.RestartTime).Seconds())
	graceful, bfd := restart > 0, uint32(time.Duration(p.BFD).Microseconds())
	peer := &gobgp.Peer{
		Conf:      &gobgp.PeerConf{NeighborAddress: p.Address.String(), PeerAsn: p.ASN, AuthPassword: password},
		Transport: &gobgp.Transport{RemotePort: uint32(p.Port)},
		Timers: &gobgp.Timers{Config: &gobgp.TimersConfig{
			HoldTime: hold, KeepaliveInterval: hold / 3, ConnectRetry: retrySeconds, IdleHoldTimeAfterReset: retrySeconds,
		}},
		// Every start counts as a restart, because the kernel forwards without the agent.
		GracefulRestart: &gobgp.GracefulRestart{Enabled: graceful, LocalRestarting: graceful, RestartTime: restart, DeferralTime: deferralSeconds},
		AfiSafis: []*gobgp.AfiSafi{{
			Config:            &gobgp.AfiSafiConfig{Family: family, Enabled: true},
			MpGracefulRestart: &gobgp.MpGracefulRestart{Config: &gobgp.MpGracefulRestartConfig{Enabled: graceful}},
		}},
		Bfd: &gobgp.BfdPeerConfig{
			Enabled: bfd > 0, Multihop: p.Multihop, DesiredMinimumTxInterval: bfd, RequiredMinimumReceive: bfd, DetectionMultiplier: bfdLosses,
		},
	}
	if p.Multihop {
		peer.EbgpMultihop = &gobgp.EbgpMultihop{Enabled: true, MultihopTtl: math.MaxUint8}
	}
	if p.LocalAddress.IsValid() {
		peer.Transport.LocalAddress = p.LocalAddress.String()
	}
	if err := s.server.AddPeer(ctx, &gobgp.AddPeerRequest{Peer: peer}); err != nil {
		return fmt.Errorf("adding the peer %s: %w", p.Address, err)
	}
	return nil
}

// readPassword returns the file's one line, or "" if path is empty.
func readPassword(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // a FIFO would block
		return "", fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, 2*unix.TCP_MD5SIG_MAXKEYLEN))
	if err != nil {
		return "", err
	}
	password := strings.TrimRight(string(data), "\r\n")
	if password == "" || len(password) > unix.TCP_MD5SIG_MAXKEYLEN || strings.Contains(password, "\n") {
		return "", fmt.Errorf("%s must have one line of 1 to %d bytes", path, unix.TCP_MD5SIG_MAXKEYLEN)
	}
	return password, nil
}

package criu

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"

	"github.com/checkpoint-restore/go-criu/v8/rpc"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// swrk is a CRIU process that serves one request (cr_service_work in criu/cr-service.c).
//
// Only go-criu's messages are used, not its client. That client keeps CRIU in the caller's session, hides its PID, and
// stops answering when a notification fails.
type swrk struct {
	cmd    *exec.Cmd
	conn   *net.UnixConn
	answer [1 << 14]byte
}

// firstFile is the descriptor after CRIU's RPC socket.
const firstFile = 4

// startSwrk starts CRIU in its own session, under the command prefix. CRIU survives its caller, and notices the
// caller's death only at its next message. It inherits the files from descriptor firstFile on.
func startSwrk(program string, prefix []string, files ...*os.File) (*swrk, error) {
	fds, err := unix.Socketpair(unix.AF_LOCAL, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("starting CRIU: %w", err)
	}
	theirs := os.NewFile(uintptr(fds[1]), "criu")
	defer theirs.Close()
	ours := os.NewFile(uintptr(fds[0]), "criu")
	conn, err := net.FileConn(ours)
	ours.Close()
	if err != nil {
		return nil, fmt.Errorf("starting CRIU: %w", err)
	}
	args := append(append([]string{}, prefix...), programOrDefault(program), "swrk", "3")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = "/"
	cmd.Env = detached.Environ()
	cmd.ExtraFiles = append([]*os.File{theirs}, files...)
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		conn.Close()
		return nil, fmt.Errorf("starting CRIU: %w; run `drover doctor`", err)
	}
	return &swrk{cmd: cmd, conn: conn.(*net.UnixConn)}, nil
}

// send sends a request, or the reply to a notification.
func (s *swrk) send(req *rpc.CriuReq) error {
	data, err := req.MarshalVT()
	if err == nil {
		_, err = s.conn.Write(data)
	}
	if err != nil {
		return fmt.Errorf("talking to CRIU: %w", err)
	}
	return nil
}

// reply answers the notification that receive returned. CRIU then continues, or rolls back.
func (s *swrk) reply(proceed bool) error {
	kind := rpc.CriuReqType_NOTIFY
	return s.send(&rpc.CriuReq{Type: &kind, NotifySuccess: &proceed})
}

// errRefused means that CRIU reported a failure. The reason is in its log.
var errRefused = errors.New("CRIU failed")

// receive waits for the next notification. It returns "" when the request has ended.
func (s *swrk) receive() (notification string, resp *rpc.CriuResp, err error) {
	n, err := s.conn.Read(s.answer[:])
	if err != nil {
		if errors.Is(err, io.EOF) {
			return "", nil, fmt.Errorf("%w: it ended without an answer", errRefused)
		}
		return "", nil, fmt.Errorf("talking to CRIU: %w", err)
	}
	resp = &rpc.CriuResp{}
	if err := resp.UnmarshalVT(s.answer[:n]); err != nil {
		return "", nil, fmt.Errorf("talking to CRIU: %w", err)
	}
	if !resp.GetSuccess() {
		return "", resp, errRefused
	}
	if resp.GetType() == rpc.CriuReqType_NOTIFY {
		return resp.GetNotify().GetScript(), resp, nil
	}
	return "", resp, nil
}

// close closes the connection, which makes a working CRIU roll back, and waits for it to exit.
func (s *swrk) close() error {
	s.conn.Close()
	if err := s.cmd.Wait(); err != nil {
		return fmt.Errorf("CRIU: %w", err)
	}
	return nil
}

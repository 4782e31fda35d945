package programs

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// dialogue is a client for programs that read their standard input and write their standard output.
type dialogue struct {
	net.Conn
	out  *bufio.Reader
	beat func(d *dialogue, n int) error
	n    int
}

func dialDialogue(beat func(d *dialogue, n int) error) func(context.Context, Dialer, string) (Client, error) {
	return func(ctx context.Context, dial Dialer, address string) (Client, error) {
		conn, err := dial(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return &dialogue{Conn: conn, out: bufio.NewReader(conn), beat: beat}, nil
	}
}

func (d *dialogue) Beat(context.Context) error {
	if err := d.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	d.n++
	return d.beat(d, d.n)
}

// ask sends input, and requires the next line of output.
func (d *dialogue) ask(input, want string) error {
	if _, err := io.WriteString(d, input); err != nil {
		return err
	}
	line, err := d.out.ReadString('\n')
	if err == nil && line != want {
		err = fmt.Errorf("the answer to %q is %q, not %q", input, line, want)
	}
	return err
}

// press types keys, and waits until the terminal shows a text.
func (d *dialogue) press(keys, want string) error {
	if _, err := io.WriteString(d, keys); err != nil {
		return err
	}
	var shown strings.Builder
	for !strings.HasSuffix(shown.String(), want) {
		b, err := d.out.ReadByte()
		if err != nil {
			return fmt.Errorf("waiting for %q after %q: %w", want, shown.String(), err)
		}
		shown.WriteByte(b)
	}
	return nil
}

func beatSQLite(d *dialogue, n int) error {
	return d.ask(fmt.Sprintf("insert into beats values (%d); select count(*) from beats;\n", n), fmt.Sprintln(n))
}

func beatEcho(d *dialogue, n int) error { return d.ask(fmt.Sprintln(n), fmt.Sprintln(n)) }

// beatTmux starts a foreground job that writes to its controlling terminal, and ends it with Ctrl-C. The job counts in the shell's
// memory, and its output differs from the echo of what was typed.
func beatTmux(d *dialogue, n int) error {
	if n == 1 {
		if err := d.press("", "ready:"); err != nil {
			return err
		}
	}
	if err := d.press("n=$((n+1)); (echo job-$n. >/dev/tty; read -r)\r", fmt.Sprintf("job-%d.", n)); err != nil {
		return err
	}
	return d.press("\x03", "ready:")
}

package programs

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
)

// appendUID finds the number that the server gave a message (RFC 4315).
var appendUID = regexp.MustCompile(`\[APPENDUID \d+ (\d+)\]`)

// beatIMAP appends a message and fetches it. It selects the mailbox only once, so that the session keeps its index open.
func beatIMAP(d *dialogue, n int) error {
	if n == 1 {
		for _, command := range []string{"LOGIN ann secret", "SELECT INBOX"} {
			if _, err := d.imap(command); err != nil {
				return err
			}
		}
	}
	message := "Subject: beat\r\n\r\n" + rand.Text() + "\r\n"
	answer, err := d.imap(fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(message), message))
	if err != nil {
		return err
	}
	uid := appendUID.FindStringSubmatch(answer)
	if uid == nil {
		return fmt.Errorf("the answer to APPEND has no UID: %q", answer)
	}
	if answer, err = d.imap("UID FETCH " + uid[1] + " BODY[]"); err == nil && !strings.Contains(answer, message) {
		err = fmt.Errorf("message %s is %q, not %q", uid[1], answer, message)
	}
	return err
}

// imap sends a command, and returns the whole answer if it ends in OK.
func (d *dialogue) imap(command string) (answer string, err error) {
	if _, err := fmt.Fprintf(d, "tag %s\r\n", command); err != nil {
		return "", err
	}
	for {
		line, err := d.out.ReadString('\n')
		switch answer += line; {
		case err != nil:
			return "", fmt.Errorf("the answer to %q ends after %q: %w", command, answer, err)
		case strings.HasPrefix(line, "tag OK"):
			return answer, nil
		case strings.HasPrefix(line, "tag "):
			return "", fmt.Errorf("the answer to %q is %q", command, answer)
		}
	}
}

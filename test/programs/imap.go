package programs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	imap "github.com/emersion/go-imap/client"
)

// imapClient stores mail in the mailbox that it has selected.
type imapClient struct {
	client *imap.Client
	n      uint32
}

func dialIMAP(ctx context.Context, dial Dialer, address string) (Client, error) {
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c, err := imap.New(conn)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	c.Timeout = patience
	if err = c.Login("user", "drover"); err == nil {
		_, err = c.Select("INBOX", false)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &imapClient{client: c}, nil
}

func (c *imapClient) Beat(context.Context) error {
	c.n++
	if err := c.client.Append("INBOX", nil, time.Now(), bytes.NewBufferString(fmt.Sprintf("Subject: beat %d\r\n\r\ntext\r\n", c.n))); err != nil {
		return err
	}
	if has := c.client.Mailbox().Messages; has != c.n {
		return fmt.Errorf("the mailbox has %d messages, not %d", has, c.n)
	}
	return nil
}

func (c *imapClient) Close() error { return c.client.Terminate() }

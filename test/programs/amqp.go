package programs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// amqpClient publishes numbered messages to one queue, and reads from one.
type amqpClient struct {
	conn       *amqp.Connection
	channel    *amqp.Channel
	deliveries <-chan amqp.Delivery
	n          int // messages read
}

func openAMQP(ctx context.Context, dial Dialer, address, publishes, reads string) (*amqpClient, error) {
	conn, err := amqp.DialConfig("amqp://guest:guest@"+address, amqp.Config{
		Heartbeat: patience, Dial: func(network, address string) (net.Conn, error) { return dial(ctx, network, address) },
	})
	if err != nil {
		return nil, err
	}
	c := &amqpClient{conn: conn}
	if err := c.subscribe(publishes, reads); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

func (c *amqpClient) subscribe(publishes, reads string) (err error) {
	if c.channel, err = c.conn.Channel(); err != nil {
		return err
	}
	for _, queue := range []string{publishes, reads} {
		const durable = true
		if _, err := c.channel.QueueDeclare(queue, durable, false, false, false, nil); err != nil {
			return err
		}
	}
	const autoAck = true
	c.deliveries, err = c.channel.Consume(reads, "", autoAck, false, false, false, nil)
	return err
}

func (c *amqpClient) publish(ctx context.Context, queue string, n int) error {
	return c.channel.PublishWithContext(ctx, "", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(strconv.Itoa(n))})
}

// expect requires the next message.
func (c *amqpClient) expect(want string) error {
	select {
	case m, open := <-c.deliveries:
		if !open {
			return errors.New("the connection to the broker has broken")
		}
		if string(m.Body) != want {
			return fmt.Errorf("the next message is %q, not %q", m.Body, want)
		}
		return nil
	case <-time.After(patience):
		return fmt.Errorf("message %q has not come", want)
	}
}

func (c *amqpClient) Close() error { return c.conn.Close() }

// amqpEcho sends messages to itself.
type amqpEcho struct{ *amqpClient }

func dialAMQP(ctx context.Context, dial Dialer, address string) (Client, error) {
	c, err := openAMQP(ctx, dial, address, "beats", "beats")
	if err != nil {
		return nil, err
	}
	return amqpEcho{c}, nil
}

func (c amqpEcho) Beat(ctx context.Context) error {
	c.n++
	if err := c.publish(ctx, "beats", c.n); err != nil {
		return err
	}
	return c.expect(strconv.Itoa(c.n))
}

// streamInterval makes a stream of 200 messages a second.
const streamInterval = 5 * time.Millisecond

// stream feeds the pod "consumer" through its broker. A beat is one of the consumer's answers.
type stream struct {
	*amqpClient
	stop context.CancelFunc
	done chan struct{}
}

// DialStream connects to a RabbitMQ broker, and publishes to the pod "consumer" at a steady rate, whether or not that answers.
func DialStream(ctx context.Context, dial Dialer, address string) (Client, error) {
	c, err := openAMQP(ctx, dial, address, "orders", "results")
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &stream{amqpClient: c, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		tick := time.NewTicker(streamInterval)
		defer tick.Stop()
		for n := 1; c.publish(ctx, "orders", n) == nil; n++ { // Beat notices if this ends early
			<-tick.C
		}
	}()
	return s, nil
}

func (s *stream) Beat(context.Context) error {
	s.n++
	return s.expect(fmt.Sprintf("%d %d", s.n, s.n))
}

func (s *stream) Close() error {
	s.stop()
	<-s.done
	return s.amqpClient.Close()
}

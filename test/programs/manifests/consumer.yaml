# A consumer of a RabbitMQ queue, with its state only in memory. It answers each message with the message's number and the count
# of messages that it has handled, so the two differ once a message is lost or handled twice.
apiVersion: v1
kind: Pod
metadata:
  name: consumer
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
    - name: consumer
      image: consumer
      env: [{name: BROKER, value: BROKER_ADDRESS}]
      command: [python3, -c]
      args:
        - |
          import os, random, pika
          table = bytearray(os.urandom(100 << 20))
          handled = 0

          def handle(channel, delivery, _, body):
              global handled
              handled += 1
              at = random.randrange(len(table) - len(body))
              table[at:at + len(body)] = body
              channel.basic_publish("", "results", b"%s %d" % (body, handled))
              channel.basic_ack(delivery.delivery_tag)

          channel = pika.BlockingConnection(pika.ConnectionParameters(os.environ["BROKER"])).channel()
          channel.basic_qos(prefetch_count=500)
          channel.basic_consume("orders", handle)
          channel.start_consuming()

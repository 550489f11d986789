// RabbitMQ's Go client: the six patterns, confirms, transactions, dead letters, delay and errors.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

var connections []*amqp.Connection

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// A channel on a new connection, to the next node.
func connect() *amqp.Channel {
	addresses := strings.Split(os.Args[1], ",")
	connection := must(amqp.Dial("amqp://" + addresses[len(connections)%len(addresses)]))
	connections = append(connections, connection)
	return must(connection.Channel())
}

// A refusal by the broker is a result; any other error ends the program.
func scenario(name string, steps func(channel *amqp.Channel, name string) any) {
	defer func() {
		if failure := recover(); failure != nil {
			var refusal *amqp.Error
			if err, _ := failure.(error); !errors.As(err, &refusal) || !refusal.Server {
				panic(failure)
			}
			fmt.Printf("%s: %d %s\n", name, refusal.Code, refusal.Reason)
		}
		for _, connection := range connections {
			connection.Close()
		}
		connections = nil
	}()
	fmt.Printf("%s: %v\n", name, steps(connect(), os.Args[2]+name))
}

func send(channel *amqp.Channel, exchange, key, body string) {
	check(channel.Publish(exchange, key, false, false, amqp.Publishing{Body: []byte(body)}))
}

func confirmed(channel *amqp.Channel, queue, body string) bool {
	message := amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent}
	return must(channel.PublishWithDeferredConfirm("", queue, true, false, message)).Wait()
}

func fill(channel *amqp.Channel, queue string, arguments amqp.Table, bodies ...string) {
	must(channel.QueueDeclare(queue, true, false, false, false, arguments))
	check(channel.Confirm(false))
	for _, body := range bodies {
		if !confirmed(channel, queue, body) {
			panic("a message was not confirmed")
		}
	}
}

func subscribe(channel *amqp.Channel, queue string, autoAck bool) <-chan amqp.Delivery {
	return must(channel.Consume(queue, "", autoAck, false, false, false, nil))
}

// A star marks a redelivery.
func text(delivery amqp.Delivery) string {
	if delivery.Redelivered {
		return string(delivery.Body) + "*"
	}
	return string(delivery.Body)
}

// What a subscriber on another connection gets for each binding key. A last message with its own binding ends the list.
func routed(kind string, keys ...string) func(*amqp.Channel, string) any {
	return func(channel *amqp.Channel, exchange string) any {
		check(channel.ExchangeDeclare(exchange, kind, false, false, false, false, nil))
		var subscriptions []<-chan amqp.Delivery
		for _, key := range keys {
			subscriber := connect()
			queue := must(subscriber.QueueDeclare("", false, true, true, false, nil)).Name
			check(subscriber.QueueBind(queue, key, exchange, false, nil))
			check(subscriber.QueueBind(queue, "end", exchange, false, nil))
			subscriptions = append(subscriptions, subscribe(subscriber, queue, true))
		}
		for _, key := range []string{"a.info", "a.error", "b.c.error", "end"} {
			send(channel, exchange, key, key)
		}
		received := make([][]string, len(keys))
		for i, deliveries := range subscriptions {
			for delivery := range deliveries {
				if text(delivery) == "end" {
					break
				}
				received[i] = append(received[i], text(delivery))
			}
		}
		return received
	}
}

func main() {
	scenario("simple", func(channel *amqp.Channel, queue string) any {
		fill(channel, queue, nil, "a", "b")
		deliveries := subscribe(connect(), queue, true)
		return []string{text(<-deliveries), text(<-deliveries)}
	})
	scenario("work queue", func(channel *amqp.Channel, queue string) any {
		fill(channel, queue, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum}, "a", "b")
		first := connect()
		check(first.Qos(1, 0, false))
		held := <-subscribe(first, queue, false)
		deliveries := subscribe(connect(), queue, false)
		other := <-deliveries
		check(first.Close())
		again := <-deliveries
		return []any{text(held), text(other), text(again), again.Headers["x-delivery-count"]}
	})
	scenario("publish and subscribe", routed("fanout", "", "any"))
	scenario("routing", routed("direct", "a.error", "none"))
	scenario("topics", routed("topic", "*.error", "#.error", "a.*"))
	scenario("rpc", func(server *amqp.Channel, queue string) any {
		fill(server, queue, nil)
		client := connect()
		replies := subscribe(client, "amq.rabbitmq.reply-to", true)
		question := amqp.Publishing{Body: []byte("ping"), ReplyTo: "amq.rabbitmq.reply-to", CorrelationId: "7"}
		check(client.Publish("", queue, false, false, question))
		request := <-subscribe(server, queue, true)
		answer := amqp.Publishing{Body: []byte(strings.ToUpper(text(request))), CorrelationId: request.CorrelationId}
		check(server.Publish("", request.ReplyTo, false, false, answer))
		reply := <-replies
		return []string{text(reply), reply.CorrelationId}
	})
	scenario("confirms", func(channel *amqp.Channel, queue string) any {
		fill(channel, queue, amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}, "a")
		returns := channel.NotifyReturn(make(chan amqp.Return, 1))
		return []any{confirmed(channel, queue, "b"), confirmed(channel, queue+"-missing", "c"), (<-returns).ReplyCode}
	})
	scenario("transactions", func(channel *amqp.Channel, queue string) any {
		fill(channel, queue, nil, "a")
		worker := connect()
		check(worker.Tx())
		send(worker, "", queue, "rolled back")
		check(worker.TxRollback())
		delivery, _, err := worker.Get(queue, false)
		check(err)
		check(delivery.Ack(false))
		send(worker, "", queue, "A")
		check(worker.TxCommit())
		check(worker.Close())
		depth := must(channel.QueueDeclarePassive(queue, true, false, false, false, nil)).Messages
		return []any{depth, text(<-subscribe(channel, queue, true))}
	})
	scenario("ttl and dead letters", func(channel *amqp.Channel, queue string) any {
		dead := queue + "-dead"
		fill(channel, dead, nil)
		fill(channel, queue, amqp.Table{"x-message-ttl": 50, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}, "a")
		letter := <-subscribe(connect(), dead, true)
		death := letter.Headers["x-death"].([]any)[0].(amqp.Table)
		death["time"] = fmt.Sprintf("%T", death["time"])
		return []any{text(letter), death}
	})
	scenario("delay", func(channel *amqp.Channel, name string) any {
		fill(channel, name, nil)
		check(channel.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
		check(channel.QueueBind(name, "", name, false, nil))
		publisher := connect()
		check(publisher.Tx())
		check(publisher.Publish(name, "", false, false, amqp.Publishing{Body: []byte("later"), Headers: amqp.Table{"x-delay": 300}}))
		send(publisher, name, "", "now")
		check(publisher.TxCommit())
		deliveries := subscribe(channel, name, true)
		first, second := <-deliveries, <-deliveries
		return fmt.Sprint([]string{text(first), text(second)}, second.Headers["x-delay"])
	})
	scenario("cancel notification", func(channel *amqp.Channel, queue string) any {
		fill(channel, queue, nil)
		cancellations := channel.NotifyCancel(make(chan string, 1))
		must(channel.Consume(queue, "mine", true, false, false, false, nil))
		must(connect().QueueDelete(queue, false, false, false))
		return <-cancellations
	})
	scenario("missing exchange", func(channel *amqp.Channel, name string) any {
		fill(channel, name, nil)
		check(channel.QueueBind(name, "", name, false, nil))
		return "bound"
	})
}

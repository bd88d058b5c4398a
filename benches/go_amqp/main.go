// Fills a quorum queue through RabbitMQ's Go client with publisher confirms, drains it with one acknowledgement for each
// message, and prints the seconds that each took. against_tools runs it beside our client.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// As many as the harness's consumers hold.
const prefetch = 4096

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	if len(os.Args) != 5 {
		log.Fatal("want: goamqp URL MESSAGES BYTES IN_FLIGHT")
	}
	number := func(at int) int { return must(strconv.Atoi(os.Args[at])) }
	count, size, inFlight := number(2), number(3), number(4)
	channel := must(must(amqp.Dial(os.Args[1])).Channel())
	queue := fmt.Sprintf("against-%d", os.Getpid())
	must(channel.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
	check(channel.Confirm(false))
	confirms := channel.NotifyPublish(make(chan amqp.Confirmation, inFlight))
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, size)}

	begin := time.Now()
	for sent, confirmed := 0, 0; confirmed < count; confirmed++ {
		for ; sent < count && sent-confirmed < inFlight; sent++ {
			check(channel.Publish("", queue, true, false, message))
		}
		if !(<-confirms).Ack {
			log.Fatal("the server did not confirm a message")
		}
	}
	published := time.Now()

	check(channel.Qos(prefetch, 0, false))
	deliveries := must(channel.Consume(queue, "", false, false, false, false, nil))
	for received := 0; received < count; received++ {
		check((<-deliveries).Ack(false))
	}
	fmt.Println(published.Sub(begin).Seconds(), time.Since(published).Seconds())
	must(channel.QueueDelete(queue, false, false, false))
}

// A service with Sarama. Its arguments are the cures that it applies (`services.py`).
//
// With "transaction" and without "commit", it works in the manner of Sarama's exactly-once example:
// it gives each result to the AsyncProducer of its input partition, and never reads Errors(). It
// then stops for good at the first write that fails, unless it has the cure "errors".
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"

	"github.com/IBM/sarama"
)

var brokers = strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")

func has(cure string) bool { return slices.Contains(os.Args, cure) }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func settings() *sarama.Config {
	config := sarama.NewConfig()
	if has("acks") {
		config.Producer.RequiredAcks = sarama.WaitForAll
	}
	if has("idempotence") || has("transaction") {
		config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
	}
	if has("earliest") {
		config.Consumer.Offsets.Initial = sarama.OffsetOldest
	}
	if has("isolation") {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	return config
}

// Both kinds of producer have these methods.
type producer interface {
	BeginTxn() error
	AddMessageToTxn(*sarama.ConsumerMessage, string, *string) error
	CommitTxn() error
	Close() error
}

// producerFor returns the producer for an input partition, and the function that writes with it.
func producerFor(partition int32) (producer, func(*sarama.ProducerMessage)) {
	config := settings()
	if has("transaction") {
		config.Producer.Transaction.ID = fmt.Sprint("billing-", partition)
	}
	if has("commit") {
		config.Producer.Return.Successes = true
		waiting, err := sarama.NewSyncProducer(brokers, config)
		check(err)
		return waiting, func(result *sarama.ProducerMessage) {
			_, _, err := waiting.SendMessage(result)
			check(err)
		}
	}
	config.Producer.Return.Errors = has("transaction")
	if has("transaction") {
		// The default retries last 300 ms, and only a busy machine needs longer to elect a leader.
		config.Producer.Retry.Max, config.Producer.Retry.Backoff = 1, 0
	}
	buffering, err := sarama.NewAsyncProducer(brokers, config)
	check(err)
	if has("errors") {
		go func() {
			for failure := range buffering.Errors() {
				log.Fatal(failure)
			}
		}()
	}
	return buffering, func(result *sarama.ProducerMessage) { buffering.Input() <- result }
}

type billing struct{}

func (billing) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (billing) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (billing) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	writer, write := producerFor(claim.Partition())
	defer writer.Close()
	for record := range claim.Messages() {
		var order struct{ ID, Amount int }
		check(json.Unmarshal(record.Value, &order))
		value, _ := json.Marshal(map[string]int{"order": order.ID, "cents": order.Amount * 100})
		invoice := &sarama.ProducerMessage{
			Topic: "invoices", Key: sarama.ByteEncoder(record.Key), Value: sarama.ByteEncoder(value),
		}
		if has("transaction") {
			check(writer.BeginTxn())
			write(invoice)
			check(writer.AddMessageToTxn(record, "billing", nil))
			check(writer.CommitTxn())
		} else {
			write(invoice)
			session.MarkMessage(record, "")
		}
	}
	return nil
}

func main() {
	group, err := sarama.NewConsumerGroup(brokers, "billing", settings())
	check(err)
	for {
		check(group.Consume(context.Background(), []string{"orders"}, billing{}))
	}
}

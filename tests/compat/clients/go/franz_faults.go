// What an application with franz-go gets while its requests fail: see `tests/compat/clients/test_faults.py`.

package main

import (
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func describe(err error) string {
	var code *kerr.Error
	if errors.As(err, &code) {
		return code.Message
	}
	return err.Error()
}

// open returns a client that tries again, and gives up, sooner than by default.
func open(name string, options ...kgo.Opt) *kgo.Client {
	sooner := []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond), kgo.RetryTimeout(5 * time.Second)}
	options = append(options, sooner...)
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers...), kgo.ClientID(name))...)
	must(err)
	return client
}

func produce(name string, options ...kgo.Opt) {
	record := &kgo.Record{Topic: name, Value: []byte("value")}
	say(name, "ok", open(name, options...).ProduceSync(ctx, record).FirstErr())
}

func consume(name string) {
	client := open(name, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name))
	for {
		fetches := client.PollFetches(ctx)
		for _, failed := range fetches.Errors() {
			say(name, nil, failed.Err)
		}
		if records := fetches.Records(); len(records) > 0 {
			say(name, "ok", client.CommitRecords(ctx, records...))
			return
		}
	}
}

func main() {
	for input.Scan() {
		name, action, _ := strings.Cut(input.Text(), " ")
		switch action {
		case "consume":
			go consume(name)
		case "produce without idempotence":
			go produce(name, kgo.DisableIdempotentWrite())
		default:
			go produce(name)
		}
	}
}

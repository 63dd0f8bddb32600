// Runs the steps of transactions with franz-go: see `tests/support/live/transaction_steps.py`.
// It lacks the step "offset", because franz-go commits only offsets that its consumer has polled.

package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var producers = map[string]*kgo.Client{}

func describe(err error) string {
	return strings.ReplaceAll(err.Error(), "\n", " ")
}

func start(ctx context.Context, id string) error {
	if old := producers[id]; old != nil {
		old.Close()
	}
	producer, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.ClientID(prefix),
		kgo.TransactionalID(id),
		kgo.TransactionTimeout(time.Minute),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	must(err)
	producers[id] = producer
	_, _, err = producer.ProducerID(ctx)
	return err
}

func run(id, step, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	partition, err := strconv.Atoi(id)
	must(err)
	order := &kgo.Record{Topic: "orders", Partition: int32(partition), Value: []byte(value)}
	producer := producers[id]
	switch step {
	case "start":
		return start(ctx, id)
	case "begin":
		return producer.BeginTransaction()
	case "write":
		return producer.ProduceSync(ctx, order).FirstErr()
	case "send":
		producer.ProduceSync(ctx, order)
		return nil
	case "copy":
		producer.ProduceSync(ctx, &kgo.Record{Topic: "copies", Value: []byte(value)})
		return nil
	case "commit":
		return producer.EndTransaction(ctx, kgo.TryCommit)
	case "abort":
		return producer.EndTransaction(ctx, kgo.TryAbort)
	}
	panic(step)
}

func main() {
	for input.Scan() {
		words := strings.Split(input.Text(), " ")
		if err := run(words[0], words[1], words[2]); err != nil {
			fmt.Println(describe(err))
		} else {
			fmt.Println("ok")
		}
	}
}

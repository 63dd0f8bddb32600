// Package billing is a small service that writes an invoice for each order, at least once.
package billing

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Order is the value of a record in the topic orders.
type Order struct {
	ID    int `json:"id"`
	Euros int `json:"euros"`
}

// Invoice is the value of a record in the topic invoices.
type Invoice struct {
	Order int `json:"order"`
	Cents int `json:"cents"`
}

// Serve writes invoices until the context ends, or until an invoice or a commit fails for good.
func Serve(ctx context.Context, bootstrap []string) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(bootstrap...),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.DisableAutoCommit(),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		// By default, the client may wait for 5 s before it looks for a new leader.
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	for err == nil && ctx.Err() == nil {
		err = bill(ctx, client)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// bill commits the offsets of orders only after the brokers have stored their invoices.
func bill(ctx context.Context, client *kgo.Client) error {
	fetches := client.PollFetches(ctx)
	if ctx.Err() != nil {
		return nil
	}
	fetches.EachError(func(topic string, partition int32, err error) {
		log.Printf("reading %s-%d: %v", topic, partition, err)
	})
	var invoices []*kgo.Record
	for _, record := range fetches.Records() {
		var order Order
		if err := json.Unmarshal(record.Value, &order); err != nil {
			log.Printf("offset %d of orders-%d is skipped: %v", record.Offset, record.Partition, err)
			continue
		}
		value, _ := json.Marshal(Invoice{Order: order.ID, Cents: order.Euros * 100})
		invoices = append(invoices, &kgo.Record{Topic: "invoices", Key: record.Key, Value: value})
	}
	if err := client.ProduceSync(ctx, invoices...).FirstErr(); err != nil {
		return fmt.Errorf("writing invoices: %w", err)
	}
	return client.CommitUncommittedOffsets(ctx)
}

// A service with kafka-go for `test_services.py`. Its argument is "right" or "wrong". The wrong one
// leaves RequiredAcks at its default, which is acks=0.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

func main() {
	ctx, brokers := context.Background(), strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: "billing", Topic: "orders"})
	writer := &kafka.Writer{
		Addr: kafka.TCP(brokers...), Topic: "invoices", Balancer: &kafka.Hash{}, BatchSize: 1,
	}
	if os.Args[1] == "right" {
		writer.RequiredAcks = kafka.RequireAll
	}
	for {
		message, err := reader.FetchMessage(ctx)
		if err != nil {
			log.Fatal(err)
		}
		var order struct{ ID, Amount int }
		if err := json.Unmarshal(message.Value, &order); err != nil {
			log.Printf("offset %d is skipped: %v", message.Offset, err)
		} else {
			value, _ := json.Marshal(map[string]any{"order": order.ID, "cents": order.Amount * 100, "at": time.Now()})
			if err := writer.WriteMessages(ctx, kafka.Message{Key: message.Key, Value: value}); err != nil {
				log.Fatal(err)
			}
		}
		if err := reader.CommitMessages(ctx, message); err != nil {
			log.Fatal(err)
		}
	}
}

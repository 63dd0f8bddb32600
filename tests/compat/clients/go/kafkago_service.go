// A service with kafka-go. Its arguments are the cures that it applies (`services.py`).
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

func has(cure string) bool { return slices.Contains(os.Args, cure) }

func main() {
	ctx, brokers := context.Background(), strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	reading := kafka.ReaderConfig{
		Brokers: brokers, GroupID: "billing", Topic: "orders", StartOffset: kafka.LastOffset,
	}
	if has("earliest") {
		reading.StartOffset = kafka.FirstOffset
	}
	reader := kafka.NewReader(reading)
	writer := &kafka.Writer{
		Addr: kafka.TCP(brokers...), Topic: "invoices", Balancer: &kafka.Hash{}, BatchSize: 1,
		RequiredAcks: kafka.RequireOne, Async: !has("commit"),
	}
	if has("acks") {
		writer.RequiredAcks = kafka.RequireAll
	}
	read := reader.ReadMessage
	if has("commit") {
		read = reader.FetchMessage
	}
	for {
		message, err := read(ctx)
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
		if has("commit") {
			if err := reader.CommitMessages(ctx, message); err != nil {
				log.Fatal(err)
			}
		}
	}
}

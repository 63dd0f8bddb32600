// What a user of kafka-go gets in a cluster with sign-in: see `tests/compat/clients/test_security.py`.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func describe(err error) string {
	var several kafka.WriteErrors
	if errors.As(err, &several) {
		err = several[0]
	}
	var code kafka.Error
	if errors.As(err, &code) {
		return code.Title()
	}
	return err.Error()
}

func mechanism(password string) sasl.Mechanism {
	user := os.Getenv("KAFKA_SASL_USERNAME")
	hashes := map[string]scram.Algorithm{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
	switch name := os.Getenv("KAFKA_SASL_MECHANISM"); name {
	case "":
		return nil
	case "PLAIN":
		return plain.Mechanism{Username: user, Password: password}
	default:
		found, err := scram.Mechanism(hashes[name], user, password)
		must(err)
		return found
	}
}

func encryption() *tls.Config {
	file := os.Getenv("KAFKA_SSL_CA_LOCATION")
	if file == "" {
		return nil
	}
	ca, err := os.ReadFile(file)
	must(err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	return &tls.Config{RootCAs: pool}
}

func produce(topic, password string) error {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(brokers...),
		Topic:        topic,
		RequiredAcks: kafka.RequireAll,
		MaxAttempts:  2,
		BatchTimeout: 10 * time.Millisecond,
		Transport:    &kafka.Transport{TLS: encryption(), SASL: mechanism(password)},
	}
	defer writer.Close()
	return writer.WriteMessages(ctx, kafka.Message{Value: []byte("value")})
}

func consume(group, password string) (string, error) {
	failed := make(chan error, 100)
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:     brokers,
		GroupID:     group,
		Topic:       topic,
		StartOffset: kafka.FirstOffset,
		Dialer:      &kafka.Dialer{TLS: encryption(), SASLMechanism: mechanism(password)},
		ErrorLogger: kafka.LoggerFunc(func(_ string, arguments ...any) {
			for _, each := range arguments {
				if err, isError := each.(error); isError {
					failed <- err
				}
			}
		}),
	})
	defer reader.Close()
	found := make(chan string, 1)
	go func() {
		if message, err := reader.ReadMessage(ctx); err == nil {
			found <- string(message.Value)
		}
	}()
	select {
	case value := <-found:
		return value, nil
	case err := <-failed: // it goes on trying
		return "", err
	}
}

func main() {
	password := os.Getenv("KAFKA_SASL_PASSWORD")
	say("produce", "ok", produce(topic, password))
	value, err := consume(group, password)
	say("consume in a group", value, err)
	say("produce to a denied topic", "ok", produce(prefix+".denied", password))
	value, err = consume(prefix+".denied", password)
	say("consume in a denied group", value, err)
	say("sign in with a wrong password", "ok", produce(topic, os.Getenv("WRONG_PASSWORD")))
}

// What a user of franz-go gets in a cluster with sign-in: see `tests/compat/clients/test_security.py`.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func describe(err error) string {
	var code *kerr.Error
	if errors.As(err, &code) {
		return code.Message
	}
	return err.Error()
}

func open(password string, options ...kgo.Opt) *kgo.Client {
	user := os.Getenv("KAFKA_SASL_USERNAME")
	switch os.Getenv("KAFKA_SASL_MECHANISM") {
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: password}.AsMechanism()))
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	}
	if file := os.Getenv("KAFKA_SSL_CA_LOCATION"); file != "" {
		ca, err := os.ReadFile(file)
		must(err)
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: pool}))
	}
	options = append(options, kgo.SeedBrokers(brokers...), kgo.RetryTimeout(5*time.Second))
	client, err := kgo.NewClient(options...)
	must(err)
	return client
}

func produce(topic, password string) error {
	client := open(password)
	defer client.Close()
	if err := client.Ping(ctx); err != nil { // a producer would try again without end
		return err
	}
	return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("value")}).FirstErr()
}

func consume(group, password string) (string, error) {
	client := open(password, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return "", err
		}
		if records := fetches.Records(); len(records) > 0 {
			return string(records[0].Value), client.CommitRecords(ctx, records...)
		}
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

// What a user of Sarama gets in a cluster with sign-in: see `tests/compat/clients/test_security.py`.

package main

import (
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// describe returns what Kafka said first; there may be an error for each broker.
func describe(err error) string {
	_, text, isKafkas := strings.Cut(err.Error(), "kafka server: ")
	if !isKafkas {
		return err.Error()
	}
	return strings.Split(text, ":")[0]
}

// login is the interface between Sarama and the library that it has for SCRAM.
type login struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

func (l *login) Begin(user, password, identity string) error {
	client, err := l.hash.NewClient(user, password, identity)
	if err == nil {
		l.ClientConversation = client.NewConversation()
	}
	return err
}

// token is a TokenProvider.
type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

func settings(password string) *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Return.Errors = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Metadata.Retry.Max = 1
	sasl := &config.Net.SASL
	sasl.Mechanism = sarama.SASLMechanism(os.Getenv("KAFKA_SASL_MECHANISM"))
	sasl.Enable = sasl.Mechanism != ""
	sasl.User, sasl.Password = os.Getenv("KAFKA_SASL_USERNAME"), password
	hash := scram.HashGeneratorFcn(sha256.New)
	if sasl.Mechanism == sarama.SASLTypeSCRAMSHA512 {
		hash = sha512.New
	}
	sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &login{hash: hash} }
	sasl.TokenProvider = token(password)
	if file := os.Getenv("KAFKA_SSL_CA_LOCATION"); file != "" {
		ca, err := os.ReadFile(file)
		must(err)
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		config.Net.TLS.Enable, config.Net.TLS.Config = true, &tls.Config{RootCAs: pool}
	}
	return config
}

func produce(topic, password string) error {
	producer, err := sarama.NewSyncProducer(brokers, settings(password))
	if err != nil {
		return err
	}
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("value")})
	return err
}

// first passes on the first record of a group.
type first chan string

func (f first) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (f first) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (f first) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		f <- string(message.Value)
	}
	return nil
}

func consume(group, password string) (string, error) {
	member, err := sarama.NewConsumerGroup(brokers, group, settings(password))
	if err != nil {
		return "", err
	}
	defer member.Close()
	found, failed := make(first, 100), make(chan error, 1)
	go func() { failed <- member.Consume(ctx, []string{topic}, found) }()
	select {
	case value := <-found:
		return value, nil
	case err := <-failed:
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

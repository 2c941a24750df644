// Package security configures franz-go and sarama for TLS and SASL.
package security

import (
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	xdg "github.com/xdg-go/scram"
)

// Profile mirrors the class of the same name in harness/security.py. Empty fields are not used.
type Profile struct {
	Ca, Certificate, Key string
	Mechanism, User      string
	// Password is the token of OAUTHBEARER.
	Password string
}

// FromEnvironment returns the profile with which the whole suite runs, which is usually empty.
func FromEnvironment() (profile Profile) {
	if text := os.Getenv("TEST_CLIENT_PROFILE"); text != "" {
		check(json.Unmarshal([]byte(text), &profile))
	}
	return profile
}

func (p Profile) tls() *tls.Config {
	if p.Ca == "" {
		return nil
	}
	trusted, err := os.ReadFile(p.Ca)
	check(err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(trusted)
	if p.Certificate != "" {
		own, err := tls.LoadX509KeyPair(p.Certificate, p.Key)
		check(err)
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

// Franz returns the options of a franz-go client.
func (p Profile) Franz(bootstrap string, more ...kgo.Opt) []kgo.Opt {
	options := append([]kgo.Opt{kgo.SeedBrokers(bootstrap), kgo.DialTLSConfig(p.tls())}, more...)
	switch login := (scram.Auth{User: p.User, Pass: p.Password}); p.Mechanism {
	case "PLAIN":
		return append(options, kgo.SASL(plain.Auth{User: p.User, Pass: p.Password}.AsMechanism()))
	case "SCRAM-SHA-256":
		return append(options, kgo.SASL(login.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		return append(options, kgo.SASL(login.AsSha512Mechanism()))
	case "OAUTHBEARER":
		return append(options, kgo.SASL(oauth.Auth{Token: p.Password}.AsMechanism()))
	}
	return options
}

// Sarama returns sarama's default configuration with the profile applied.
func (p Profile) Sarama() *sarama.Config {
	config := sarama.NewConfig()
	config.Net.TLS.Enable, config.Net.TLS.Config = p.Ca != "", p.tls()
	if p.Mechanism == "" {
		return config
	}
	login := &config.Net.SASL
	login.Enable, login.Mechanism = true, sarama.SASLMechanism(p.Mechanism)
	login.User, login.Password, login.TokenProvider = p.User, p.Password, token(p.Password)
	hash := map[string]xdg.HashGeneratorFcn{"SCRAM-SHA-256": sha256.New, "SCRAM-SHA-512": sha512.New}[p.Mechanism]
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{hash: hash} }
	return config
}

type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// scramClient is the adapter from sarama's documentation, without SASLprep, which Kafka does not apply.
type scramClient struct {
	*xdg.ClientConversation
	hash xdg.HashGeneratorFcn
}

func (c *scramClient) Begin(user, password, authorizationID string) error {
	client, err := c.hash.NewClientUnprepped(user, password, authorizationID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

package worker

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
)

// Config says how to reach a fabric. It needs a token or a certificate with the role operator in the namespace.
type Config struct {
	Coordinators []string // HOST:PORT of the coordinators' listen.http
	CAFile       string   // the output of `cloudlessctl cluster ca bundle`
	TrustDomain  string   // by default cloudless.local
	Namespace    string   // by default "default"

	Token string
	// The token file is read for each call, and the certificate for each connection, so they may be renewed in place.
	TokenFile, CertFile, KeyFile string

	Log *log.Logger // by default the standard logger
}

// ConfigFromEnv reads CLOUDLESS_HTTP (addresses, separated by commas), CLOUDLESS_CA_FILE, CLOUDLESS_TRUST_DOMAIN,
// CLOUDLESS_NAMESPACE, CLOUDLESS_TOKEN, CLOUDLESS_TOKEN_FILE, CLOUDLESS_CERT_FILE and CLOUDLESS_KEY_FILE.
func ConfigFromEnv() Config {
	get := func(name string) string { return os.Getenv("CLOUDLESS_" + name) }
	return Config{
		Coordinators: strings.Fields(strings.ReplaceAll(get("HTTP"), ",", " ")),
		CAFile:       get("CA_FILE"),
		TrustDomain:  get("TRUST_DOMAIN"),
		Namespace:    get("NAMESPACE"),
		Token:        get("TOKEN"),
		TokenFile:    get("TOKEN_FILE"),
		CertFile:     get("CERT_FILE"),
		KeyFile:      get("KEY_FILE"),
	}
}

func (c Config) check() error {
	if len(c.Coordinators) == 0 {
		return errors.New("no coordinator is given: set Coordinators, or CLOUDLESS_HTTP")
	}
	for _, address := range c.Coordinators {
		if _, _, err := net.SplitHostPort(address); err != nil || strings.Contains(address, "/") {
			return fmt.Errorf("the coordinator %q is not of the form HOST:PORT", address)
		}
	}
	if (c.Token != "" || c.TokenFile != "") == (c.CertFile != "") {
		return errors.New("give either a token, or a certificate with its key")
	}
	_, err := c.token()
	return err
}

func (c Config) token() (string, error) {
	token := c.Token
	if token == "" && c.TokenFile != "" {
		data, err := os.ReadFile(c.TokenFile)
		if err != nil {
			return "", fmt.Errorf("cannot read the token: %w", err)
		}
		token = string(data)
	}
	token = strings.TrimSpace(token)
	if strings.IndexFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) >= 0 {
		return "", errors.New("the token has characters that no token has")
	}
	return token, nil
}

func (c Config) tls() (*tls.Config, error) {
	bundle, err := os.ReadFile(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read CAFile: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(bundle) {
		return nil, fmt.Errorf("%s has no certificate; write it with `cloudlessctl cluster ca bundle`", c.CAFile)
	}
	// Nodes have certificates of the same CA. Only coordinators have this name.
	name := "coordinator." + orDefault(c.TrustDomain, "cloudless.local")
	config := &tls.Config{RootCAs: roots, ServerName: name, MinVersion: tls.VersionTLS12}
	if c.CertFile == "" {
		return config, nil
	}
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("cannot load the certificate: %w", err)
		}
		return &pair, nil
	}
	_, err = config.GetClientCertificate(nil)
	return config, err
}

func orDefault[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}

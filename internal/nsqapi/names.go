package nsqapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
)

// maxNamesResponse holds the statistics of 50,000 channels.
const maxNamesResponse = 24 << 20

const namesQuery = "format=json&include_clients=false&include_mem=false"

// namesResponse is the part of nsqd's /stats, or of its refusal, that has the names.
type namesResponse struct {
	Topics []struct {
		Name     string `json:"topic_name"`
		Channels []struct {
			Name string `json:"channel_name"`
		} `json:"channels"`
	} `json:"topics"`
	HTTPSPort uint16 `json:"https_port"`
}

// TopicNames returns the names of an nsqd's topics. It is much cheaper than Stats, and does not check the identity.
func (c *Client) TopicNames(ctx context.Context, address string) (names []string, _ error) {
	body, err := get[namesResponse](ctx, c, address, "/stats?"+namesQuery, "topics")
	for _, t := range body.Topics {
		names = append(names, t.Name)
	}
	return names, err
}

// ListNames returns the channels of each topic of an nsqd. Any client of a peer can cause this call, so
// it uses no DNS and no proxy, follows no redirect and keeps no connection open.
func (c *Client) ListNames(ctx context.Context, address netip.AddrPort) (map[string][]string, error) {
	body, status, err := c.getNames(ctx, "http", address)
	if err == nil && status == http.StatusForbidden && body.HTTPSPort != 0 { // nsqd runs with -tls-required.
		body, status, err = c.getNames(ctx, "https", netip.AddrPortFrom(address.Addr(), body.HTTPSPort))
	}
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK {
		return nil, StatusError{Status: status}
	}
	topics := map[string][]string{}
	for _, t := range body.Topics {
		channels := make([]string, len(t.Channels))
		for i, c := range t.Channels {
			channels[i] = c.Name
		}
		topics[t.Name] = channels
	}
	return topics, nil
}

func (c *Client) getNames(
	ctx context.Context, scheme string, address netip.AddrPort,
) (body namesResponse, status int, err error) {
	target := url.URL{
		Scheme: scheme, Host: address.String(), Path: "/stats",
		RawQuery: namesQuery,
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return body, 0, err
	}
	request.Header.Set("Accept", acceptV1)
	transport := &http.Transport{
		DisableKeepAlives: true, DisableCompression: true,
		TLSClientConfig: c.upgradeTLS,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return body, 0, err
	}
	defer response.Body.Close()
	err = json.NewDecoder(http.MaxBytesReader(nil, response.Body, maxNamesResponse)).Decode(&body)
	if err != nil && response.StatusCode == http.StatusOK {
		return body, 0, fmt.Errorf("decode /stats: %w", err)
	}
	return body, response.StatusCode, nil
}

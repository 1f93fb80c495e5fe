package httpapi

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/lookupd/lookupd/httpapi/internal/cache"
)

// minGzipSize is the size in bytes from which a response is worth compressing. A lookup reaches it at about 20 nsqds.
const minGzipSize = 4 << 10

// encodeFor returns the bytes to send to a client. If they are compressed, it sets the headers that say so.
func (rd *reader) encodeFor(w http.ResponseWriter, r *request, body *cache.Body) []byte {
	if len(body.Plain) < minGzipSize || !acceptsGzip(r) {
		return body.Plain
	}
	gzipped := rd.compressor.Gzip(body)
	if gzipped == nil {
		return body.Plain
	}
	w.Header().Set("Content-Encoding", "gzip")
	w.Header().Set("Vary", "Accept-Encoding")
	return gzipped
}

// acceptsGzip reports whether the request's Accept-Encoding header names gzip, with a weight above zero.
func acceptsGzip(r *request) bool {
	for _, header := range r.Header.Values("Accept-Encoding") {
		for element := range strings.SplitSeq(strings.ToLower(header), ",") {
			coding, parameter, hasWeight := strings.Cut(element, ";")
			if strings.TrimSpace(coding) != "gzip" {
				continue
			}
			if !hasWeight {
				return true
			}
			weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), 64)
			return err == nil && weight > 0
		}
	}
	return false
}

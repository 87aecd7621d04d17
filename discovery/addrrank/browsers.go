package addrrank

import ma "github.com/multiformats/go-multiaddr"

// BrowserTransport returns "ws", "webtransport" or "webrtc-direct" if addr uses one of these transports, and otherwise "". Secure
// WebSocket counts as "ws". Nodes listen on such addresses for browsers, but do not dial them, so bootstrap.Parse rejects them.
func BrowserTransport(addr ma.Multiaddr) string {
	for _, c := range addr {
		switch c.Code() {
		case ma.P_WS, ma.P_WSS:
			return "ws"
		case ma.P_WEBTRANSPORT, ma.P_WEBRTC_DIRECT:
			return c.Protocol().Name
		}
	}
	return ""
}

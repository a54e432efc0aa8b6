package api

// Webhook says whom the cluster calls when a task or a batch has finished. The cluster encrypts
// both fields, and never returns them.
type Webhook struct {
	URL string `json:"url"` // http or https
	// Secret signs the calls in the form of Standard Webhooks: "whsec_" and 24 to 64 random bytes in base64.
	Secret string `json:"secret"`
}

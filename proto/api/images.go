package api

// Image is an image that nodes have or that has a prewarm request.
type Image struct {
	Image  string `json:"image"`
	Nodes  int    `json:"nodes"`          // connected nodes that have it
	Warm   int    `json:"warm,omitempty"` // the warm containers that all owners have requested
	Parked int    `json:"parked"`         // of those, how many are ready
}

// ImageList is what nodes reported about their engines' images, by name. It is a few
// seconds old.
type ImageList struct {
	Images []Image `json:"images"`
	More   bool    `json:"more,omitempty"` // there are more images than fit here
	// Notes, for people, say what prevents prewarm requests at the moment, and what to
	// do.
	Notes []string `json:"notes,omitempty"`
}

// WarmRequest requests warm containers: Count in the whole cluster, for tasks that set
// the image and leave every other fixed property of a container at its default. It
// replaces its owner's earlier request for the image; 0 removes it.
type WarmRequest struct {
	Image string `json:"image"`
	Count int    `json:"count"`
}

// WarmAnswer is the prewarm request as stored.
type WarmAnswer struct {
	Image string `json:"image"`
	Count int    `json:"count"`
	// Notes, for people, say what prevents the request at the moment, and what to do.
	Notes []string `json:"notes,omitempty"`
}

// RegistryTokenUser is the RegistryAuth.Username of credentials whose Password is an identity
// token, as in the protocol of Docker's credential helpers.
const RegistryTokenUser = "<token>"

// AttributeDefaultRegistry is the key in Node.Attributes of the registry in which the node looks up
// images that have none in their name. Agents of early versions don't report it.
const AttributeDefaultRegistry = "default_registry"

//go:build engine || full

package integration

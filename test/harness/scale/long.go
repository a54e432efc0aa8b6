//go:build long

package scale

const isLong = true

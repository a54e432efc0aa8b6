package run

import (
	"fmt"
	"strconv"
	"strings"

	"ecs/proto/api"
)

// parsePublicPorts parses the values of --public-port.
func parsePublicPorts(values []string) (ports []int, _ error) {
	for _, value := range values {
		switch port, err := strconv.ParseUint(value, 10, 16); {
		case strings.EqualFold(value, "all"):
			ports = append(ports, api.AllPorts)
		case err != nil || port == api.AllPorts: // elsewhere 0 asks for one free port, so it must not open all
			return nil, fmt.Errorf("--public-port: %q is not a port: want a number from 1 to 65535, or all", value)
		default:
			ports = append(ports, int(port))
		}
	}
	return ports, nil
}

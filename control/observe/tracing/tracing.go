// Package tracing exports OpenTelemetry spans of requests and tasks over OTLP. Only
// control nodes use it. Agents forward the trace context and measure the durations of
// their steps.
//
// The spans of a task are created from its replicated state once it has finished. So no
// process has to keep a span open, and a running task has no extra cost. Each duration
// was measured with the clock of the node where the step ran; the spans are placed one
// after the other on the leader's clock.
package tracing

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// Config describes the exporting process and the destination. The standard OTEL_
// variables set the rest: headers, certificates, sampling, batching, resource attributes.
type Config struct {
	Endpoint                     string // URL, with or without /v1/traces; empty: OTEL_EXPORTER_OTLP_ENDPOINT
	Service, Node, Zone, Release string
}

// Wanted reports whether traces are to be exported. It returns an error if the
// environment requests something that is not supported.
func Wanted(endpoint string, env func(string) string) (bool, error) {
	if strings.EqualFold(env("OTEL_SDK_DISABLED"), "true") || env("OTEL_TRACES_EXPORTER") == "none" {
		return false, nil
	}
	if endpoint == "" && env("OTEL_EXPORTER_OTLP_ENDPOINT") == "" && env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") == "" {
		return false, nil
	}
	if endpoint != "" && !strings.HasPrefix(endpoint, "http://") && !strings.HasPrefix(endpoint, "https://") {
		return false, fmt.Errorf("--otlp-endpoint %s: want a URL such as http://127.0.0.1:4318", endpoint)
	}
	for _, name := range []string{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		if p := env(name); p != "" && p != "http/protobuf" {
			return false, fmt.Errorf("%s=%s: traces are sent as http/protobuf only", name, p)
		}
	}
	return true, nil
}

// Tracer exports spans. Its methods are safe for concurrent use. Apart from Request, they do nothing on nil.
type Tracer struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
}

// New returns a Tracer. Its goroutine sends spans in batches until Close. It connects
// when there is something to send. Spans that can't be sent are dropped, and the number
// of waiting ones is limited.
func New(ctx context.Context, cfg Config) (*Tracer, error) {
	var options []otlptracehttp.Option
	if cfg.Endpoint != "" {
		options = append(options, otlptracehttp.WithEndpointURL(tracesURL(cfg.Endpoint)))
	}
	exporter, err := otlptracehttp.New(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("export traces: %w", err)
	}
	return with(ctx, cfg, sdktrace.WithBatcher(exporter))
}

// tracesURL adds the usual path of traces to an endpoint without a path, as exporters do
// with OTEL_EXPORTER_OTLP_ENDPOINT. WithEndpointURL would send them to "/".
func tracesURL(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil || strings.Trim(u.Path, "/") != "" {
		return endpoint
	}
	return u.JoinPath("v1/traces").String()
}

func with(ctx context.Context, cfg Config, export sdktrace.TracerProviderOption) (*Tracer, error) {
	described, err := resource.New(ctx, resource.WithAttributes(
		attribute.String("service.name", cfg.Service), attribute.String("service.version", cfg.Release),
		attribute.String("service.instance.id", cfg.Node), attribute.String("cloud.availability_zone", cfg.Zone),
	), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("describe this node for traces: %w", err)
	}
	provider := sdktrace.NewTracerProvider(export, sdktrace.WithResource(described))
	return &Tracer{provider: provider, tracer: provider.Tracer("ecs")}, nil
}

// FromEnv returns a Tracer if Wanted says so, else nil.
func FromEnv(ctx context.Context, cfg Config) (*Tracer, error) {
	wanted, err := Wanted(cfg.Endpoint, os.Getenv)
	if err != nil || !wanted {
		return nil, err
	}
	return New(ctx, cfg)
}

// Close sends the waiting spans until ctx ends, and stops the goroutine.
func (t *Tracer) Close(ctx context.Context) error {
	if t == nil {
		return nil
	}
	if err := t.provider.Shutdown(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("send the last traces: %w", err)
	}
	return nil
}

// Request starts the span of an HTTP request, as a child of the caller's trace context if
// there is one. It returns the traceparent of the span, a function that adds a completed
// child span, and a function that ends the span.
func (t *Tracer) Request(h http.Header, at time.Time) (parent string, part func(name string, from, to time.Time), end func(name, cid string, status int)) {
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.HeaderCarrier(h))
	ctx, span := t.tracer.Start(ctx, "request", trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(at))
	part = func(name string, from, to time.Time) {
		_, s := t.tracer.Start(ctx, name, trace.WithTimestamp(from))
		s.End(trace.WithTimestamp(to))
	}
	end = func(name, cid string, status int) {
		span.SetName(name)
		span.SetAttributes(attribute.Int("http.response.status_code", status), attribute.String("ecs.cid", cid))
		if status >= http.StatusInternalServerError {
			span.SetStatus(codes.Error, http.StatusText(status))
		}
		span.End()
	}
	return parentOf(ctx), part, end
}

func parentOf(ctx context.Context) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier["traceparent"]
}

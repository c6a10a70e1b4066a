/**
 * Sends CLIENT TRACECONTEXT with every ioredis command whose span is sampled, so that HyperCache's
 * span becomes a child of it. Further calls have no effect.
 *
 * @throws If ioredis or `@opentelemetry/instrumentation-ioredis` is not installed.
 */
export function enable(): void;

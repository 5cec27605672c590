"""A trace collector that is built from the classes of PyPI's opentelemetry-proto."""

import contextlib
import dataclasses
import threading

from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

from support.traced_calls import CALLER_SPAN, free_address, serving

CLOCK_ERROR_NS = 200_000  # between two processes, each of which converts its own clock to Unix time


def attributes(holder):
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in holder.attributes}


@dataclasses.dataclass
class Span:
    """An exported span, with the attributes of the process that sent it."""

    message: object
    resource: dict

    def __post_init__(self):
        self.id, self.parent = self.message.span_id.hex(), self.message.parent_span_id.hex()
        self.start, self.end = self.message.start_time_unix_nano, self.message.end_time_unix_nano
        self.attributes = attributes(self.message)
        self.node = self.resource.get("service.instance.id")
        self.label = f"{self.node}:{self.message.name.split('/')[-1]}"


class Trace(list):
    """The spans of one trace."""

    def tree(self, parent=CALLER_SPAN):
        """The spans below `parent` in the order of their start, as in `a(b c)`."""
        children = sorted((span for span in self if span.parent == parent), key=lambda span: (span.start, span.end))
        return " ".join(span.label + (f"({below})" if (below := self.tree(span.id)) else "") for span in children)

    def span(self, label):
        (found,) = [span for span in self if span.label == label]
        return found

    def check_times(self, earliest_ns, latest_ns):
        """Every span lies within the call and within its parent, and siblings do not overlap."""
        by_id = {span.id: span for span in self}
        assert len(by_id) == len(self), "span IDs repeat"
        for span in self:
            assert earliest_ns - CLOCK_ERROR_NS <= span.start <= span.end <= latest_ns + CLOCK_ERROR_NS, span
            if parent := by_id.get(span.parent):
                error = 0 if parent.node == span.node else CLOCK_ERROR_NS
                assert parent.start - error <= span.start and span.end <= parent.end + error, (parent, span)
            for other in self:
                if other is not span and other.parent == span.parent:
                    assert span.end <= other.start or other.end <= span.start, (span, other)


class Collector(trace_service_pb2_grpc.TraceServiceServicer):
    """Keeps what it receives, by trace ID."""

    def __init__(self):
        self.address = free_address()
        self.bytes = bytearray()
        self.unknown_fields = False
        self._traces = {}
        self._lock = threading.Lock()

    def Export(self, request, context):  # noqa: N802  (gRPC's name)
        encoded = request.SerializeToString()
        request.DiscardUnknownFields()
        with self._lock:
            self.bytes += encoded
            self.unknown_fields |= request.ByteSize() != len(encoded)
            for process in request.resource_spans:
                resource = attributes(process.resource)
                for span in (span for scope in process.scope_spans for span in scope.spans):
                    self._traces.setdefault(span.trace_id.hex(), []).append(Span(span, resource))
        return trace_service_pb2.ExportTraceServiceResponse()

    def trace(self, trace_id):
        with self._lock:
            return Trace(self._traces.get(trace_id, []))

    def traces(self):
        with self._lock:
            return [Trace(spans) for spans in self._traces.values()]


@contextlib.contextmanager
def collecting():
    collector = Collector()
    with serving(collector.address,
                 lambda server: trace_service_pb2_grpc.add_TraceServiceServicer_to_server(collector, server)):
        yield collector
    assert not collector.unknown_fields, "an export has fields that OTLP does not define"

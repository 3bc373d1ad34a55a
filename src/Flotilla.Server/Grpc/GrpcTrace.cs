using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Server.Insight;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server.Grpc;

/// <summary>Traces one gRPC call, from the moment at which its message has been read.</summary>
internal sealed class GrpcTrace(Traffic traffic, RpcCall call, Caller? caller) : RequestTrace(traffic)
{
    protected override long Began { get; } = Machine.Current.GetTimestamp();

    protected override string Command => call.Path[(call.Path.LastIndexOf('.') + 1)..];

    protected override ClientDocument Client =>
        Shown.Client("grpc", call.PeerAddress, caller, call.Header("user-agent"), call.Header("x-forwarded-for"));

    protected override int Port => call.PeerPort;
}

using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The receiving side of administrative requests: finds the replica for a request, and runs its handler. Thread-safe.</summary>
internal sealed class AdminServer(AdminServices services)
{
    /// <summary>Executes a request in this node.</summary>
    public Task<AdminReply> HandleAsync(ShardId shard, AdminRequest request, TimeSpan timeout)
    {
        var needsReplica = request.Receiver != Receiver.Node;
        var local = needsReplica ? services.Cluster.Table.OfAny(shard)?.Hosted : null;
        return needsReplica && local is null
            ? Task.FromResult(AdminReply.NotLeader)
            : request.HandleAsync(new AdminContext(services, shard, request.Receiver, local, timeout));
    }

    /// <summary>Executes a request that has arrived as a call.</summary>
    public async Task<CallReply> AnswerAsync(CallRequest call)
    {
        var request = AdminCodec.Decode(call.Change!);
        var timeout = TimeSpan.FromMilliseconds(call.TimeoutMs);
        if (request.Receiver == Receiver.Node)
        {
            return AdminCodec.EncodeReply(await HandleAsync(call.Shard, request, timeout), leader: default);
        }

        if (services.Cluster.Table.OfAny(call.Shard) is not { } route)
        {
            var detail = $"node {services.Cluster.Self} knows no shard {call.Shard}";
            return new CallReply(call.Id, CommandResult.Of(ResultCode.NotLeader), null, default, null, detail);
        }

        var reply = await HandleAsync(call.Shard, request, timeout);
        return AdminCodec.EncodeReply(reply, route.Leader.Leader);
    }
}

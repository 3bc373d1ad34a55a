using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways;

/// <summary>Sends inquiries to other processes as calls. Every call must name a shard, so inquiries name the first one.</summary>
internal sealed class Inquiries(ClusterState cluster, PeerTransport transport, ILogger log) : IInquiries
{
    private volatile Func<ReadOnlyMemory<byte>, Task<byte[]>>? _answer;

    /// <inheritdoc/>
    public IEnumerable<NodeId> Connected => transport.Links.Where(static link => link.Session is not null).Select(static link => link.Peer);

    /// <inheritdoc/>
    public void Serve(Func<ReadOnlyMemory<byte>, Task<byte[]>> answer) => _answer = answer;

    /// <inheritdoc/>
    public async Task<ReadOnlyMemory<byte>> QueryAsync(NodeId process, ReadOnlyMemory<byte> question, int timeoutMs)
    {
        if (transport.LinkOf(process)?.Session is not { } session || !session.Remote.Release.Reads(FormatLevel.Transactions)
            || cluster.Table.Shards is not [var route, ..])
        {
            return default;
        }

        var call = new AwaitedReply(route, anyReplica: true, NodeClock.Now.PlusMs(timeoutMs));
        var (outcome, reply) = await session.ForwardAsync(call, CallRequest.Inquiry(0, route.Shard, timeoutMs, question));
        await Machine.Current.Pool; // The reply arrives on a loop, and may take long to parse.
        return outcome == ForwardOutcome.Answered ? reply.Result.Value : default;
    }

    /// <summary>Answers the question of another process. It never throws.</summary>
    public async Task AnswerAsync(PeerSession session, CallRequest request)
    {
        await Machine.Current.Pool;
        var result = CommandResult.Of(ResultCode.Ok);
        try
        {
            result = result with { Value = _answer is { } answer ? await answer(request.Key) : [] };
        }
        catch (Exception e)
        {
            _ = Defects.After(CommandKind.Get, e, log);
        }

        session.Reply(new CallReply(request.Id, result, null, default, null, null));
    }
}

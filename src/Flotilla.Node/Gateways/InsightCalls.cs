using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Carries the server's queries for the slow log, hot keys, sizes and quotas over <see cref="PeerCalls"/>. The server encodes them itself.
/// </summary>
internal sealed class InsightCalls(PeerCalls calls, PeerTransport transport, ILogger log) : IInsightCalls
{
    private volatile Func<ReadOnlyMemory<byte>, Task<byte[]>>? _answer;

    /// <inheritdoc/>
    public IEnumerable<NodeId> Connected => transport.Links.Where(static link => link.Session is not null).Select(static link => link.Peer);

    /// <inheritdoc/>
    public void Serve(Func<ReadOnlyMemory<byte>, Task<byte[]>> answer) => _answer = answer;

    /// <inheritdoc/>
    public async Task<ReadOnlyMemory<byte>> QueryAsync(NodeId process, ReadOnlyMemory<byte> question, int timeoutMs)
    {
        var result = await calls.CallAsync(process, PeerCalls.AnyShard, new Request(question), TimeSpan.FromMilliseconds(timeoutMs));
        await Machine.Current.Pool; // The reply arrives on a loop, and may take long to parse.
        return result.Reply?.Answer ?? default;
    }

    /// <summary>Answers the question of another process. It never throws.</summary>
    public async Task<CallReply> AnswerAsync(CallRequest request)
    {
        var result = CommandResult.Of(ResultCode.Ok);
        try
        {
            result = result with { Value = _answer is { } answer ? await answer(request.Key) : [] };
        }
        catch (Exception e)
        {
            _ = Defects.After(CommandKind.Get, e, log);
        }

        return new CallReply(request.Id, result, null, default, null, null);
    }

    private sealed record Request(ReadOnlyMemory<byte> Question) : IPeerRequest<Reply>
    {
        public CallRequest Encode(ShardId shard, int timeoutMs) => CallRequest.Inquiry(0, shard, timeoutMs, Question);

        public Reply DecodeReply(in CallReply reply) => new(reply.Result.Value);
    }

    private sealed record Reply(ReadOnlyMemory<byte> Answer);
}

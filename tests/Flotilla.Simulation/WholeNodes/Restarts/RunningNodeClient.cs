using System.Net.Sockets;
using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;

namespace Flotilla.Simulation.WholeNodes.Restarts;

/// <summary>Reads and writes at the router and at any node that runs, also at one that is not ready yet. It repeats no request.</summary>
/// <param name="run">The run.</param>
/// <param name="forbidsFailures">Every request must succeed. Only a node that is shutting down may close a connection.</param>
internal sealed class RunningNodeClient(WholeRun run, bool forbidsFailures)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1.5);
    private static readonly string Body = $$"""{"value":"{{new string('w', 600)}}"}""";

    public async Task UseHttpAsync()
    {
        for (; !run.IsOver; await run.PauseAsync(0.04))
        {
            var node = run.Random.Next(5) == 0 ? null : PickNode();
            var address = node?.Http ?? run.Router;
            var path = $"/kv/loaded-{run.Random.Next(20)}";
            var isRead = run.Random.Next(4) == 0;
            var reply = await (isRead ? HttpCall.GetAsync(address, path) : HttpCall.SendAsync(address, HttpMethod.Put, path, Body));
            var isClosed = reply.Status is HttpReply.NotSent or HttpReply.Lost && node is not null && IsShuttingDown(node);
            Check(reply.Outcome == Outcome.Ok || isClosed, $"a {(isRead ? "read" : "write")} at {address} gets {reply}");
        }
    }

    public async Task UseRedisAsync()
    {
        for (; forbidsFailures && !run.IsOver; await run.PauseAsync(0.2))
        {
            var node = PickNode()!;
            var replies = await GetAndSetAsync(node);
            var isClosed = replies is [_, null] && IsShuttingDown(node);
            Check(replies is ["_", "+OK"] || isClosed, $"GET and SET at {node.Host} get {string.Join(' ', replies)}");
        }
    }

    /// <summary>Returns the replies to two commands; null for those that a closed connection has left unanswered.</summary>
    private static async Task<string?[]> GetAndSetAsync(WholeNode node)
    {
        try
        {
            using var redis = await RedisConnection.OpenAsync(node.Options.Resp!.Value, timeout: Timeout);
            await redis.WriteAsync(RedisConnection.Encode("GET", "missing"));
            var value = await redis.ReadAsync();
            await redis.WriteAsync(RedisConnection.Encode("SET", "by-redis", "v"));
            return [value, await redis.ReadAsync()];
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            return [null, null];
        }
    }

    private WholeNode? PickNode() =>
        run.Supervisor.Nodes.FindAll(node => node.Runs && !IsShuttingDown(node)) is [_, ..] nodes ? run.Pick(nodes) : null;

    private bool IsShuttingDown(WholeNode node) => run.Supervisor.Held.Contains(node);

    private void Check(bool succeeded, string failure)
    {
        if (forbidsFailures)
        {
            WholeRun.Require(succeeded, $"Restart: {failure}");
            run.Count("request that must not fail");
        }
    }
}

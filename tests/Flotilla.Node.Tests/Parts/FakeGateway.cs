using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Node.Gateways;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The parts of a gateway that retry writes, in front of a test's fake shards.</summary>
internal sealed class FakeGateway : IDisposable
{
    private readonly SessionBooks _books;

    public FakeGateway(FakeShards shards)
    {
        var replicas = new Replicas(shards);
        _books = new SessionBooks(count: 2, replicas, openingMs: 5000, seed: 1);
        Runner = new CallRunner(_books, replicas);
    }

    public CallRunner Runner { get; }

    public async Task<Outcome> RunAsync(Command command, int timeoutMs)
    {
        var call = new WriteCall(_books.Of(ShardOf(command)), Requested(command, timeoutMs));
        await Runner.RunAsync(call);
        return call.Outcome;
    }

    public async Task<Outcome[]> RunAsync(IEnumerable<Command> commands, int timeoutMs)
    {
        var batch = new CallBatch(_books, Requested(default, timeoutMs), inDoubt: false, expected: 1);
        foreach (var command in commands)
        {
            batch.Add(in command, ShardOf(command), shards: 1);
        }

        await Runner.RunAsync(batch);
        return [.. Enumerable.Range(0, batch.Count).Select(number => batch.OutcomeOf(number))];
    }

    public void Dispose() => Runner.Dispose();

    private static ReplicaRequest Requested(Command command, int timeoutMs) =>
        new(command, default, Stale: false, Forward: true, NodeClock.Now.PlusMs(timeoutMs));

    private ShardId ShardOf(Command command) => _books.Targets.Choose(Requested(command, timeoutMs: 1), default, 0).Route!.Shard;

    /// <summary>Adds what ends the pauses of calls: there is always news of the leader, and never of the routing table.</summary>
    private sealed class Replicas(FakeShards shards) : ITargets, IReplicas
    {
        private readonly TaskCompletionSource _never = new();

        public Target Choose(in ReplicaRequest request, NodeId hint, int attempt) =>
            shards.Choose(in request, hint, attempt) with { News = Task.CompletedTask, TableNews = _never.Task };

        public ValueTask<Outcome> RequestAsync(in Target target, in ReplicaRequest request, bool more = false)
        {
            var answered = new TaskCompletionSource<Outcome>(TaskCreationOptions.RunContinuationsAsynchronously);
            shards.Request(in target, in request, answered.SetResult);
            return new(answered.Task);
        }

        public ValueTask<bool> RequestAsync(ShardBatch batch) => Attempts.EachAsync(this, batch);

        public void Flush(in Target target)
        {
            // Every shard answers at once.
        }
    }
}

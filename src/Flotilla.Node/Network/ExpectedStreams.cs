using System.Collections.Concurrent;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>
/// Matches the loop streams that another node opens with the main stream that it has opened just before
/// (docs/internals/wire.md#a-stream-for-each-event-loop). Thread-safe.
/// </summary>
internal sealed class ExpectedStreams
{
    private readonly ConcurrentDictionary<(NodeId, ProcessName, ulong ConnectionNumber), Group> _groups = [];

    /// <summary>Expects the loop streams of a main stream, until the result is disposed.</summary>
    /// <param name="remote">The Hello of the main stream.</param>
    /// <param name="count">The number of loop streams.</param>
    public Group Expect(Hello remote, int count)
    {
        var key = (remote.Node, remote.Name, remote.ConnectionNumber);
        var group = new Group(count, self => _groups.TryRemove(KeyValuePair.Create(key, self)));
        _groups[key] = group;
        return group;
    }

    /// <summary>The group that expects a loop stream with this Hello.</summary>
    /// <exception cref="NotYetException">No main stream expects it.</exception>
    public Group GroupOf(Hello remote) =>
        _groups.TryGetValue((remote.Node, remote.Name, remote.ConnectionNumber), out var group) && group.Expects(remote.StreamNumber)
            ? group
            : throw new NotYetException($"no connection of node {remote.Node} expects a stream with the number {remote.StreamNumber}")
            {
                IsRoutine = true, // The main stream may just have timed out.
            };

    /// <summary>The loop streams of one main stream. Their numbers begin at 1.</summary>
    internal sealed class Group(int count, Action<Group> forget) : IDisposable
    {
        private readonly TaskCompletionSource _disposed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly TaskCompletionSource<RpcDuplex>[] _streams =
            [.. Enumerable.Range(0, count).Select(static _ => new TaskCompletionSource<RpcDuplex>())];

        /// <summary>Returns the streams in the order of their numbers, once all have arrived.</summary>
        public Task<RpcDuplex[]> WhenCompleteAsync() => Task.WhenAll(_streams.Select(static stream => stream.Task));

        public bool Expects(int number) => number <= count && !_streams[number - 1].Task.IsCompleted;

        /// <summary>Adds a stream. The task completes when the stream is no longer used.</summary>
        public Task ServeAsync(int number, RpcDuplex stream) =>
            _streams[number - 1].TrySetResult(stream) ? _disposed.Task : Task.CompletedTask;

        public void Dispose()
        {
            forget(this);
            _disposed.TrySetResult();
        }
    }
}

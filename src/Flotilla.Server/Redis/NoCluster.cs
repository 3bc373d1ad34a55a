using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Redis;

/// <summary>
/// A placeholder for the gateway while the node loads its data. The commands that are served during that time send no requests.
/// </summary>
internal sealed class NoCluster : IGateway
{
    /// <inheritdoc/>
    public ClusterStatus Status { get; } = new(default, IsRouter: false, ClusterId: 0, [], [], [], AgeMs: 0);

    /// <inheritdoc/>
    public ValueTask<Answer> ExecuteAsync(Command command, CallOptions options) => throw Defect();

    /// <inheritdoc/>
    public Task<Answer[]> ExecuteManyAsync(IReadOnlyList<Command> commands, CallOptions options) => throw Defect();

    /// <inheritdoc/>
    public ValueTask<Answer> GetAsync(ReadOnlyMemory<byte> key, CallOptions options) => throw Defect();

    /// <inheritdoc/>
    public ValueTask<ScanAnswer> ScanAsync(ScanRequest request, CallOptions options) => throw Defect();

    /// <inheritdoc/>
    public ValueTask<ScanAnswer> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CallOptions options) => throw Defect();

    private static InvalidOperationException Defect() => new("A command has asked for records while the node loads them.");
}

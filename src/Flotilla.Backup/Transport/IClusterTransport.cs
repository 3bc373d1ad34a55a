using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Backup.Transport;

/// <summary>
/// The requests that a backup or a restore sends to a cluster. The program uses <see cref="ClientTransport"/>, and the simulator sends the
/// requests over its simulated network. The creation of a backup does not fetch the shards' records through this interface: it uses its own
/// HTTP client (see <see cref="Creating.ShardSource"/> and <see cref="Creating.SnapshotFetcher"/>). A request reports a failure in its
/// result, and does not throw. Thread-safe.
/// </summary>
internal interface IClusterTransport : IDisposable
{
    /// <summary>The endpoints, the credentials, the timeout of a request, and the clock.</summary>
    FlotillaClientOptions Options { get; }

    /// <summary>Creates another transport to the same cluster, whose requests have a different timeout. The caller disposes it.</summary>
    IClusterTransport WithTimeout(TimeSpan timeout);

    /// <summary>Gets the nodes and shards of the cluster, and its record of the last backup (<c>GET /status</c>).</summary>
    ValueTask<DocumentResult<StatusDocument>> StatusAsync(CancellationToken cancel);

    /// <summary>Gets the slots and modes of the shards, and the prefixes that the user may write (<c>GET /config</c>).</summary>
    ValueTask<DocumentResult<ConfigDocument>> ConfigAsync(CancellationToken cancel);

    /// <summary>Gets the status of one node, with its size limits and its free disk space (<c>GET /raft/status</c>).</summary>
    ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusOfAsync(string node, CancellationToken cancel);

    /// <summary>Gets all quotas and their current usage (<c>GET /quotas</c>).</summary>
    ValueTask<DocumentResult<QuotasDocument>> QuotasAsync(CancellationToken cancel);

    /// <summary>Gets all users and their permissions (<c>GET /users</c>).</summary>
    ValueTask<DocumentResult<UsersDocument>> UsersAsync(CancellationToken cancel);

    /// <summary>Gets one page of the records whose keys have a prefix. The cursor is null for the first page.</summary>
    ValueTask<DocumentResult<ListResponse>> ListAsync(
        ReadOnlyMemory<byte> prefix, int limit, string? cursor, CancellationToken cancel);

    /// <inheritdoc cref="FlotillaQueues.QueuePrefixesAsync"/>
    ValueTask<DocumentResult<QueuePrefixesDocument>> QueuePrefixesAsync(string under, CancellationToken cancel);

    /// <inheritdoc cref="FlotillaClient.RenewVersionsAsync"/>
    ValueTask<DocumentResult<ChangeDocument>> RenewVersionsAsync(uint above, TimeSpan wait, CancellationToken cancel);

    /// <summary>Creates or replaces a quota, and waits up to <paramref name="wait"/> for the shards to apply it.</summary>
    ValueTask<DocumentResult<ChangeDocument>> SetQuotaAsync(QuotaSetting quota, TimeSpan wait, CancellationToken cancel);

    /// <inheritdoc cref="FlotillaRedisSettings.SetKeyspaceEventsAsync"/>
    ValueTask<DocumentResult<ChangeDocument>> SetKeyspaceEventsAsync(string classes, CancellationToken cancel);

    /// <inheritdoc cref="FlotillaClient.RestoreUsersAsync"/>
    ValueTask<WriteResult> RestoreUsersAsync(StoredUsersDocument users, CancellationToken cancel);

    /// <summary>Writes one record.</summary>
    ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options, CancellationToken cancel);

    /// <summary>Sends independent commands together. Returns one result for each command, in the same order.</summary>
    Task<IReadOnlyList<BatchResult>> BatchAsync(IReadOnlyList<BatchCommand> commands, CancellationToken cancel);

    /// <inheritdoc cref="FlotillaClient.PutIdempotencyKeysAsync"/>
    ValueTask<WriteResult> PutIdempotencyKeysAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> keys, CancellationToken cancel);

    /// <inheritdoc cref="FlotillaClient.SendRedisAsync"/>
    ValueTask<GetResult> SendRedisAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion, CancellationToken cancel);
}

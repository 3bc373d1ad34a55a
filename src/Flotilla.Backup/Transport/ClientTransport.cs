using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Backup.Transport;

/// <summary>Sends the requests of a backup or a restore through the .NET client. Disposing the transport disposes the client.</summary>
internal sealed class ClientTransport(FlotillaClient client) : IClusterTransport
{
    /// <inheritdoc/>
    public FlotillaClientOptions Options => client.Options;

    /// <inheritdoc/>
    public IClusterTransport WithTimeout(TimeSpan timeout) =>
        new ClientTransport(new FlotillaClient(Options with { Timeout = timeout, ReadAttemptTimeout = timeout }));

    /// <inheritdoc/>
    public ValueTask<DocumentResult<StatusDocument>> StatusAsync(CancellationToken cancel) => client.StatusAsync(cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<ConfigDocument>> ConfigAsync(CancellationToken cancel) => client.ConfigAsync(cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusOfAsync(string node, CancellationToken cancel) =>
        client.RaftStatusOfAsync(node, cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<QuotasDocument>> QuotasAsync(CancellationToken cancel) => client.QuotasAsync(cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<UsersDocument>> UsersAsync(CancellationToken cancel) => client.UsersAsync(cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<ListResponse>> ListAsync(
        ReadOnlyMemory<byte> prefix, int limit, string? cursor, CancellationToken cancel) =>
        client.ListAsync(prefix, limit, cursor, cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<QueuePrefixesDocument>> QueuePrefixesAsync(string under, CancellationToken cancel) =>
        client.QueuePrefixesAsync(under, cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<ChangeDocument>> RenewVersionsAsync(uint above, TimeSpan wait, CancellationToken cancel) =>
        client.RenewVersionsAsync(above, wait, cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<ChangeDocument>> SetQuotaAsync(QuotaSetting quota, TimeSpan wait, CancellationToken cancel) =>
        client.SetQuotaAsync(quota, wait, cancel);

    /// <inheritdoc/>
    public ValueTask<DocumentResult<ChangeDocument>> SetKeyspaceEventsAsync(string classes, CancellationToken cancel) =>
        client.SetKeyspaceEventsAsync(classes, cancel);

    /// <inheritdoc/>
    public ValueTask<WriteResult> RestoreUsersAsync(StoredUsersDocument users, CancellationToken cancel) =>
        client.RestoreUsersAsync(users, cancel);

    /// <inheritdoc/>
    public ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options, CancellationToken cancel) =>
        client.PutAsync(key, value, options, cancel);

    /// <inheritdoc/>
    public Task<IReadOnlyList<BatchResult>> BatchAsync(IReadOnlyList<BatchCommand> commands, CancellationToken cancel) =>
        client.BatchAsync(commands, stale: false, cancel);

    /// <inheritdoc/>
    public ValueTask<WriteResult> PutIdempotencyKeysAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> keys, CancellationToken cancel) =>
        client.PutIdempotencyKeysAsync(key, keys, cancel);

    /// <inheritdoc/>
    public ValueTask<GetResult> SendRedisAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion, CancellationToken cancel) =>
        client.SendRedisAsync(key, commands, ifVersion, cancel);

    /// <inheritdoc/>
    public void Dispose() => client.Dispose();
}

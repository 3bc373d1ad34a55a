using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Redis;
using Flotilla.Server;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Resp;
using static Flotilla.Server.Requests.ElementPage;

namespace Flotilla.Backup.Rebuild;

/// <summary>Sends commands to a cluster, as <see cref="FlotillaClient.SendRedisAsync"/> does.</summary>
internal delegate ValueTask<GetResult> SendRedis(
    ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion, CancellationToken cancel);

/// <summary>Builds collections in a cluster with Redis commands, and reads them. Thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>The first transaction begins by deleting its key, so it is safe to retry.</item>
/// <item>Each further transaction requires the version that the previous one wrote, so none runs twice, and none is skipped. If the
/// version differs, for example after a lost response, the build starts over.</item>
/// <item>A collection that needs several transactions is built under a <see cref="BuildPlan.PartialKeyOf">partial key</see>, which
/// expires. The key is renamed when all commands have succeeded.</item>
/// </list>
/// </remarks>
/// <param name="send">Sends commands to the cluster.</param>
/// <param name="budget">Decides how long to retry a request.</param>
internal sealed class ClusterCollections(SendRedis send, RetryBudget budget)
{
    /// <summary>How many collections to work on at a time.</summary>
    public const int AtOnce = 32;

    private const int MaxAttempts = 10;

    /// <summary>The longest key that the cluster accepts.</summary>
    public int MaxKeyBytes { get; init; } = ReplicaOptions.LongestKeyBytes;

    /// <summary>Returns a reader for the collection that the cluster has under a key.</summary>
    public CollectionSource Open(RecordType type, byte[] key, CancellationToken stop) => new(type, key, async command =>
    {
        var result = await SendAsync(key, [command], null, stop);
        if (result.Error is { } error)
        {
            throw new CopyException($"Flotilla refuses to read {Printable.Field(key)}: {error.Message} ({error.Code})");
        }

        return RespReplyReader.ReadAll(result.Value.Span)[0];
    });

    /// <summary>Replaces a record by a copy of a collection. Returns null, or why the cluster refuses it.</summary>
    /// <exception cref="CopyException">The source can't be read, or the cluster has not answered for too long.</exception>
    public async Task<CallError?> BuildAsync(ICollectionSource source, byte[] key, long expiresAtMs, CancellationToken stop)
    {
        var plan = new BuildPlan(source, key, expiresAtMs, MaxKeyBytes);
        var maxSteps = BuildPlan.MaxSteps;
        for (var attempt = 1; ; attempt++)
        {
            var error = await TryBuildAsync(plan.PartsAsync(maxSteps), stop);
            if (error?.Code is "bad_request" && maxSteps > 1)
            {
                // Short elements between long ones may exceed the limits of a command or a transaction. So start over with smaller
                // transactions: 900 steps become 30, and then 1.
                maxSteps /= 30;
                continue;
            }

            var startsOver = error?.Code is "version_mismatch" && attempt < MaxAttempts;
            if (!startsOver)
            {
                return error;
            }
        }
    }

    private async Task<CallError?> TryBuildAsync(IAsyncEnumerable<BuildPart> parts, CancellationToken stop)
    {
        // The version that the latest transaction has written; null while nothing is written.
        string? version = null;
        await foreach (var part in parts.WithCancellation(stop))
        {
            // Fail locally, because a node would close the connection in the middle of a body of many megabytes.
            var result = part.IsTooLarge
                ? new GetResult(CallOutcome.Failed, default, null, new("too_large", "an element has over 4 MiB or 24,998 fields", 0))
                : await SendAsync(part.Key, part.Commands, version, stop);
            if (result.Error is null && result.Version is not null)
            {
                version = result.Version;
            }

            if (ErrorOf(result) is { } error)
            {
                // Delete the key, because the other commands of a transaction take effect despite an error.
                if (version is not null)
                {
                    _ = await SendAsync(part.Key, [Command("DEL", part.Key)], version, stop);
                }

                return error;
            }
        }

        return null;

        // The error of the request, or else the first error among the replies to the transaction's commands.
        static CallError? ErrorOf(GetResult result) => result.Error
            ?? RespReplyReader.ReadAll(result.Value.Span).Where(static reply => reply.Kind == RespReplyKind.Error)
                .Select(static reply => new CallError("bad_request", Printable.Field(reply.Text), 0)).FirstOrDefault();
    }

    private async Task<GetResult> SendAsync(
        byte[] key, IEnumerable<ReadOnlyMemory<byte>[]> commands, string? version, CancellationToken stop)
    {
        using var body = new RespWriter();
        foreach (var command in commands)
        {
            body.WriteArrayHeader(command.Length);
            Array.ForEach(command, word => body.WriteBulkString(word.Span));
        }

        while (budget.Failure is null)
        {
            stop.ThrowIfCancellationRequested();
            var result = await send(key, body.Unsent, version, CancellationToken.None);
            if (result.Error is null || !budget.Retries(result.Outcome, result.Error))
            {
                budget.Stored(); // Even a refusal shows that the cluster is available.
                return result;
            }
        }

        throw new CopyException(budget.Failure.Message, budget.Failure.Kind);
    }
}

using System.Buffers;
using System.Globalization;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Topology;
using Flotilla.Wire.Backups;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Http;

/// <summary>
/// <c>GET /backup?shard=N</c> streams the state of one shard as the frames of a backup (docs/internals/backups.md). With <c>salt</c>, each
/// record has a fingerprint instead of its value. <c>POST</c> returns only the values of the keys in its body.
/// <para><c>view</c> names a backup snapshot, a state that the shard has kept so that the backups of all shards are consistent with each
/// other. Without <c>view</c>, the shard waits for its open transactions, and its current state is taken. With <c>view=none</c>, the
/// current state is taken without that wait. <c>node</c> forwards the request to another node.</para>
/// </summary>
internal sealed partial class ShardBackupRoute(IGateway gateway, IBackups? backups, Credentials? credentials, ILogger logger)
{
    /// <summary>Limits concurrent backups, because each keeps old records on disk and takes CPU time from clients.</summary>
    private const int MaxConcurrentBackups = 2;

    private const string ContentType = "application/vnd.flotilla.backup";

    private readonly NodeRelay _relay = new(gateway, credentials);
    private int _backupsInProgress;

    /// <summary>Answers a request.</summary>
    public Task Stream(HttpExchange exchange, RequestTarget target)
    {
        var known = Parameters.Shard | Parameters.Node | Parameters.View | (exchange.Verb == Verbs.Get ? Parameters.Salt : Parameters.None);
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (!int.TryParse(query.Shard, NumberStyles.None, CultureInfo.InvariantCulture, out var number))
        {
            return exchange.Fail(Problems.BadRequest, "\"shard\" must be the number of a shard: /config lists them.");
        }

        var snapshotId = query.Has(Parameters.View) ? query.View.ToString() : null;
        if (snapshotId is not (null or "none") && BackupSnapshotRoute.Parse(snapshotId) is null)
        {
            return exchange.Fail(Problems.BadRequest, BackupSnapshotRoute.BadName);
        }

        var salt = BackupSnapshotRoute.Parse(query.Salt);
        if (query.Has(Parameters.Salt) && salt is null)
        {
            return exchange.Fail(Problems.BadRequest, "\"salt\" must be 16 hexadecimal digits.");
        }

        exchange.AuditSubject = $"shard {number}";
        var request = new Request(new ShardId(number), query.Node.ToString(), snapshotId, salt);
        return exchange.Verb == Verbs.Get ? RelayOrSend(exchange, request) : AnswerValues(exchange, request);
    }

    private async Task AnswerValues(HttpExchange exchange, Request request)
    {
        if (!exchange.Permit.TryHold(2 * ValueRequest.MaxBytes))
        {
            await exchange.Fail(Problems.Overloaded);
            return;
        }

        var (keys, problem) = await ShortBody.ReadAsync<byte[]>(exchange, static body => (body.ToArray(), null), ValueRequest.MaxBytes);
        if (keys is null || ValueRequest.Parse(keys) is null)
        {
            await exchange.Fail(Problems.BadRequest, problem ?? "The body must be keys, each preceded by its length in 2 bytes.");
            return;
        }

        await RelayOrSend(exchange, request with { Keys = keys });
    }

    private Task RelayOrSend(HttpExchange exchange, Request request)
    {
        if (_relay.TryRelay(exchange, request.Node, request.Target, out var answered, request.Keys))
        {
            return answered;
        }

        return backups is null ? RedirectToLeader(exchange, request.Shard) : SendShardAsync(exchange, backups, request);
    }

    /// <summary>A router has no replicas, but it can name a node that has one.</summary>
    private Task RedirectToLeader(HttpExchange exchange, ShardId shard)
    {
        var status = gateway.Status;
        if (status.Shards.FirstOrDefault(s => s.Shard == shard) is not { } known)
        {
            return exchange.Fail(Problems.BadRequest, $"There is no shard {shard} that this process knows of.");
        }

        var leader = status.Nodes.FirstOrDefault(n => n.Node == known.Leader);
        return exchange.Fail(
            Problems.NotLeader,
            Problems.Document(
                Problems.NotLeader,
                "A router has no replicas. Send the request to a node that has a replica of the shard.",
                new LeaderHint(known.Leader.Value, leader?.Http)));
    }

    private async Task SendShardAsync(HttpExchange exchange, IBackups source, Request request)
    {
        var (shard, _, snapshotId, salt) = request;
        if (Interlocked.Increment(ref _backupsInProgress) > MaxConcurrentBackups)
        {
            Interlocked.Decrement(ref _backupsInProgress);
            await exchange.Fail(
                Problems.Overloaded,
                $"{MaxConcurrentBackups} shards are being backed up from here. Try again later, or ask another node.");
            return;
        }

        try
        {
            var answer = BackupSnapshotRoute.Parse(snapshotId) is { } id
                ? source.Open(shard, id)
                : await source.TakeAsync(shard, awaitsTransactions: snapshotId is null);
            using var diskView = answer.View; // Released when the response has been sent.
            if (answer.Image is null)
            {
                var kind = Problems.Of(answer.Code);
                var leader = kind == Problems.NotLeader ? new LeaderHint(answer.Leader.Value, answer.LeaderHttp) : null;
                await exchange.Fail(kind, Problems.Document(kind, answer.Detail, leader));
                return;
            }

            if (snapshotId is null && gateway.Status.Local.Any(replica => replica.Shard == shard && replica.Transactions is not null))
            {
                LogWithoutSnapshot(logger, shard);
            }

            using var writer = new BackupAnswerWriter(exchange, await exchange.Begin(200, ContentType), source, answer.Image);
            await (request.Keys is { } keys
                ? writer.SendValuesAsync(new(ValueRequest.Parse(keys)!))
                : writer.SendImageAsync(new BackupShard(answer.ClusterId, shard.Value), salt));
        }
        catch (Exception e)
        {
            // The status 200 has been sent. Only the missing end tells the client that the backup failed.
            if (!exchange.ClientIsGone)
            {
                LogBroken(logger, e, shard);
            }

            exchange.Abort();
        }
        finally
        {
            Interlocked.Decrement(ref _backupsInProgress);
        }
    }

    [LoggerMessage(
        1043, LogLevel.Warning,
        "Shard {Shard} takes part in transactions, and is backed up without a backup snapshot. "
        + "That backup may hold half a transaction: use flotilla backup from this release.")]
    private static partial void LogWithoutSnapshot(ILogger logger, ShardId shard);

    [LoggerMessage(
        1013, LogLevel.Error,
        "A backup of shard {Shard} has failed: the client was disconnected and can ask another node. "
        + "Unless the disk is the cause, please report it with this line.")]
    private static partial void LogBroken(ILogger logger, Exception exception, ShardId shard);

    private sealed record Request(ShardId Shard, string Node, string? SnapshotId, ulong? Salt)
    {
        /// <summary>The <see cref="ValueRequest"/> of a POST.</summary>
        public byte[]? Keys { get; init; }

        /// <summary>The path and query for the node that answers.</summary>
        public string Target =>
            $"/backup?shard={Shard}{(SnapshotId is null ? "" : $"&view={SnapshotId}")}{(Salt is null ? "" : $"&salt={Salt:x16}")}";
    }
}

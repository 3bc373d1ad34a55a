using System.Buffers;
using System.Globalization;
using System.IO.Pipelines;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Wire.Backups;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Http;

/// <summary><c>GET /backup?shard=N</c>: the state of one shard, as frames of a backup (docs/internals/backups.md).</summary>
internal sealed partial class BackupRoute(IGateway gateway, IBackups? backups, Credentials? credentials, ILogger logger)
{
    /// <summary>Each backup keeps old records on the disk, and takes processor time from clients.</summary>
    private const int MaxAtOnce = 2;

    private const string ContentType = "application/vnd.flotilla.backup";

    private readonly NodeRelay _relay = new(gateway, credentials);
    private int _underWay;

    /// <summary>Answers a request.</summary>
    public Task Stream(HttpExchange exchange, RequestTarget target)
    {
        const Parameters Known = Parameters.Shard | Parameters.Node | Parameters.View;
        if (!QueryParameters.TryParse(target.Query, Known, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (!int.TryParse(query.Shard, NumberStyles.None, CultureInfo.InvariantCulture, out var number))
        {
            return exchange.Fail(Problems.BadRequest, "\"shard\" must be the number of a shard: /config lists them.");
        }

        var view = query.Has(Parameters.View) ? query.View.ToString() : null;
        if (view is not (null or "none") && BackupViewRoute.Parse(view) is null)
        {
            return exchange.Fail(Problems.BadRequest, BackupViewRoute.BadName);
        }

        exchange.Act = $"shard {number}";
        if (_relay.Passes(exchange, query.Node, $"/backup?shard={number}{(view is null ? "" : $"&view={view}")}", out var answered))
        {
            return answered;
        }

        return backups is null ? Elsewhere(exchange, new ShardId(number)) : Stream(exchange, backups, new ShardId(number), view);
    }

    /// <summary>A router has no replicas, but it can name a node that has one.</summary>
    private Task Elsewhere(HttpExchange exchange, ShardId shard)
    {
        var view = gateway.View;
        if (view.Shards.FirstOrDefault(s => s.Shard == shard) is not { } known)
        {
            return exchange.Fail(Problems.BadRequest, $"There is no shard {shard} that this process knows of.");
        }

        var leader = view.Nodes.FirstOrDefault(n => n.Node == known.Leader);
        return exchange.Fail(
            Problems.NotLeader,
            Problems.Document(
                Problems.NotLeader,
                "A router has no replicas. Send the request to a node that has a replica of the shard.",
                new LeaderHint(known.Leader.Value, leader?.Http)));
    }

    private async Task Stream(HttpExchange exchange, IBackups from, ShardId shard, string? view)
    {
        if (Interlocked.Increment(ref _underWay) > MaxAtOnce)
        {
            Interlocked.Decrement(ref _underWay);
            await exchange.Fail(
                Problems.Overloaded, $"{MaxAtOnce} shards are being backed up from here. Try again later, or ask another node.");
            return;
        }

        try
        {
            var answer = BackupViewRoute.Parse(view) is { } id
                ? from.Open(shard, id)
                : await from.TakeAsync(shard, awaitsTransactions: view is null);
            using var disk = answer.View;
            if (answer.Image is null)
            {
                var kind = Problems.Of(answer.Code);
                await exchange.Fail(
                    kind,
                    Problems.Document(
                        kind, answer.Detail, kind == Problems.NotLeader ? new LeaderHint(answer.Leader.Value, answer.LeaderHttp) : null));
                return;
            }

            if (view is null && gateway.View.Local.Any(replica => replica.Shard == shard && replica.Transactions is not null))
            {
                LogWithoutView(logger, shard);
            }

            var output = await exchange.Begin(200, ContentType);
            await Send(exchange, output, from, answer.ClusterId, shard, answer.Image);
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
            Interlocked.Decrement(ref _underWay);
        }
    }

    private static async Task Send(
        HttpExchange exchange, PipeWriter output, IBackups from, ulong clusterId, ShardId shard, StateImage image)
    {
        var frames = new BackupFrameWriter();
        var blocks = new ImageWriter(image);
        var block = new ArrayBufferWriter<byte>(ImageWriter.MaxBlockBytes);
        var count = 0L;
        frames.Write(output, BackupFrameKind.Shard, new BackupShard(clusterId, shard.Value).Encode());
        using var disk = Machine.Current.StartThread("backup");
        while (await disk.Run(() => Task.FromResult(blocks.TryWrite(block))))
        {
            if (exchange.HasLostRights())
            {
                exchange.Abort();
                return;
            }

            frames.Write(output, BackupFrameKind.Block, block.WrittenSpan);
            count++;
            if ((await output.FlushAsync()).IsCompleted || exchange.ClientIsGone)
            {
                return;
            }

            await from.PaceAsync(block.WrittenCount);
            block.ResetWrittenCount();
        }

        frames.Write(output, BackupFrameKind.ShardEnd, new BackupShardEnd(count, image.Records.Count).Encode());
        await output.FlushAsync();
    }

    [LoggerMessage(
        1043, LogLevel.Warning,
        "Shard {Shard} takes part in transactions, and is backed up without a view, as by flotilla backup before 1.8.0. "
        + "That backup may hold half a transaction: use the command of this release.")]
    private static partial void LogWithoutView(ILogger logger, ShardId shard);

    [LoggerMessage(
        1013, LogLevel.Error,
        "A backup of shard {Shard} has failed: the client was disconnected and can ask another node. "
        + "Unless the disk is the cause, please report it with this line.")]
    private static partial void LogBroken(ILogger logger, Exception exception, ShardId shard);
}

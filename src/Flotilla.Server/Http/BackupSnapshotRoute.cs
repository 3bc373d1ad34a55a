using System.Globalization;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary>
/// <c>POST /backup</c> creates a backup snapshot: a consistent state of all shards, which their replicas keep while a backup reads it. The
/// HTTP API calls a snapshot a view. With <c>?view=…</c>, POST renews the snapshot and DELETE releases it.
/// </summary>
internal static class BackupSnapshotRoute
{
    /// <summary>The error for a malformed name.</summary>
    public const string BadName = "\"view\" must be the 16 hexadecimal digits that POST /backup has returned.";

    /// <summary>Parses the name of a backup snapshot into its id; null if the name is malformed.</summary>
    public static ulong? Parse(ReadOnlySpan<char> name) =>
        name.Length == 16 && ulong.TryParse(name, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id) ? id : null;

    /// <summary>Answers a request.</summary>
    public static Task Answer(HttpExchange exchange, RequestTarget target, IBackupSnapshots snapshots)
    {
        if (exchange.Verb == Verbs.Post && target.Query.IsEmpty)
        {
            return CreateAsync(exchange, snapshots);
        }

        if (!QueryParameters.TryParse(target.Query, Parameters.View, strict: true, out var query, out var problem)
            || Parse(query.View) is not { } id)
        {
            return exchange.Fail(Problems.BadRequest, problem ?? BadName);
        }

        if (exchange.Verb == Verbs.Post)
        {
            snapshots.Renew(id);
        }
        else
        {
            snapshots.Drop(id);
        }

        return exchange.SendNothing(204);
    }

    private static async Task CreateAsync(HttpExchange exchange, IBackupSnapshots snapshots)
    {
        exchange.AuditSubject = "a view";
        var snapshot = await snapshots.CreateAsync();
        if (snapshot.Code != ResultCode.Ok)
        {
            await exchange.Fail(Problems.Of(snapshot.Code), snapshot.Detail);
            return;
        }

        var shards = snapshot.Shards
            .Select(static kept => new KeptShardDocument(kept.Shard.Value, [.. kept.Nodes.Select(node => $"{node}")]));
        await exchange.Send(
            200, new BackupViewDocument($"{snapshot.Id:x16}", [.. shards]), DocumentsJson.Default.BackupViewDocument);
    }
}

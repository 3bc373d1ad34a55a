using System.Globalization;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http.Admin;

/// <summary>
/// The routes that add and remove a shard, with the fields <c>shardID</c> and <c>shardAddress</c>. Unlike an <see cref="AdminRoute"/>, they
/// answer with the shard's state as soon as the change has begun.
/// </summary>
internal sealed class ShardRoutes(IClusterChanges changes)
{
    private const int MaxShard = 1 << 20;
    private static readonly TimeSpan RemovalTimeout = TimeSpan.FromSeconds(5);

    /// <summary><c>/addshard</c>.</summary>
    public Task Add(HttpExchange exchange, RequestTarget target) => AnswerAsync(exchange, target.Query.ToString(), changes.AddShardAsync);

    /// <summary><c>/removeshard</c>.</summary>
    public Task Remove(HttpExchange exchange, RequestTarget target) =>
        AnswerAsync(exchange, target.Query.ToString(), (shard, _) => changes.RemoveShardAsync(shard, RemovalTimeout));

    private static async Task AnswerAsync(HttpExchange exchange, string query, Func<ShardId, HostPort?, Task<ShardAnswer>> change)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        if (!int.TryParse(fields["shardID"] ?? fields["shard"], NumberStyles.None, CultureInfo.InvariantCulture, out var number)
            || number is < 1 or > MaxShard)
        {
            problem ??= $"\"shardID\" is needed: the number of the shard, from 1 to {MaxShard}.";
        }

        HostPort? address = null;
        if (fields["shardAddress"] is { } text)
        {
            if (HostPort.TryParse(text, out var parsed, out var reason))
            {
                address = parsed;
            }
            else
            {
                problem ??= $"\"shardAddress\" must be HOST:PORT, the HTTP or RPC address of a node: {reason}.";
            }
        }

        if (problem is not null)
        {
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        exchange.AuditSubject = $"shard {number}{(address is null ? "" : $" at {address}")}";
        var answer = await change(new ShardId(number), address);
        if (answer is { Code: ChangeCode.Done, State: { } state })
        {
            var document = new ShardLifeDocument(number, state, answer.Node.Value, answer.Detail);
            await exchange.Send(200, document, DocumentsJson.Default.ShardLifeDocument);
        }
        else
        {
            await exchange.Fail(answer.IsInDoubt ? Problems.Indeterminate : Problems.Of(answer.Code), answer.Detail);
        }
    }
}

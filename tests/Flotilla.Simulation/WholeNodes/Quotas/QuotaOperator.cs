using System.Text.Json.Nodes;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Quotas;

/// <summary>Changes quotas by HTTP, one change at a time, and repeats each at any node until it is done.</summary>
internal sealed class QuotaOperator(WholeRun run)
{
    /// <summary>A limit that no client reaches.</summary>
    public const long Plenty = 1 << 30;

    public async Task SetAsync(string prefix, long maxBytes, bool evicts)
    {
        var body = new JsonObject { ["prefix"] = prefix, ["maxBytes"] = maxBytes, ["evict"] = evicts };
        await RepeatAsync(HttpMethod.Put, "/config/quota?waitSeconds=1", body.ToJsonString());
        run.Count("quota set");
    }

    public async Task RemoveAsync(string prefix)
    {
        await RepeatAsync(HttpMethod.Delete, $"/config/quota?waitSeconds=1&prefix={Uri.EscapeDataString(prefix)}", body: null);
        run.Count("quota removed");
    }

    /// <summary>The keys under a prefix, each of which has existed at some moment of this call.</summary>
    public async Task<HashSet<string>> ListAsync(string prefix)
    {
        var keys = new HashSet<string>(StringComparer.Ordinal);
        var cursor = "";
        do
        {
            var page = await RepeatAsync(HttpMethod.Get, $"/kv?prefix={Uri.EscapeDataString(prefix)}&limit=1000{cursor}", body: null);
            keys.UnionWith(page.Json["items"]!.AsArray().Select(static item => (string)item!["key"]!));
            cursor = page["cursor"] is { } next ? $"&cursor={Uri.EscapeDataString(next)}" : "";
        }
        while (cursor.Length > 0);
        return keys;
    }

    public async Task<HttpReply> RepeatAsync(HttpMethod method, string path, string? body)
    {
        while (true)
        {
            var reply = await HttpCall.SendAsync(run.AnyHttp(), method, path, body);
            if (method != HttpMethod.Get || reply.Status != 200)
            {
                run.World.Say($"OPERATOR {method} {path} {body} gets {reply}");
            }

            if (reply.Status == 200)
            {
                return reply;
            }

            await run.PauseAsync(0.3);
        }
    }
}

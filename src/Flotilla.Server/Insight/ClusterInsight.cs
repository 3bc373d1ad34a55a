using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;

namespace Flotilla.Server.Insight;

/// <summary>
/// Builds three diagnostic reports for the whole cluster: traffic (hot keys, busy clients and slow requests), sizes (what uses the space)
/// and the use of quotas. It sends an <see cref="Inquiry"/> to each process that has a part of the answer and merges the responses, and it
/// answers the inquiries of other processes. Thread-safe.
/// </summary>
internal sealed class ClusterInsight
{
    /// <summary>How long to wait for other processes if the caller names no time.</summary>
    public const int UsualWaitMs = 5000;

    /// <summary>How long to wait for the quotas of other processes. It is short, since Redis's INFO shows them too.</summary>
    public const int QuotasMs = 750;

    private const int RetryMs = 250;
    private const int PageTimeoutMs = 15_000;

    private static readonly InquiryResponse NoResponse = new();

    private readonly IGateway _gateway;
    private readonly Traffic _traffic;
    private readonly IBulkReads? _bulkReads;
    private readonly IInsightCalls? _others;

    /// <summary>Begins to answer the queries of other processes.</summary>
    /// <param name="gateway">Knows the nodes and shards.</param>
    /// <param name="traffic">The traffic of this process.</param>
    /// <param name="bulkReads">Reads the replicas here; null for a router.</param>
    /// <param name="others">Calls the other processes; null until this one belongs to a cluster.</param>
    public ClusterInsight(IGateway gateway, Traffic traffic, IBulkReads? bulkReads, IInsightCalls? others)
    {
        _gateway = gateway;
        _traffic = traffic;
        _bulkReads = bulkReads;
        _others = others;
        others?.Serve(async bytes => JsonSerializer.SerializeToUtf8Bytes(
            await AnswerAsync(JsonSerializer.Deserialize(bytes.Span, InsightJson.Default.Inquiry)!), InsightJson.Default.InquiryResponse));
    }

    private ClusterStatus Status => _gateway.Status;

    /// <summary>The traffic of all nodes and routers that answer within a time. The slowest one is often the one that matters.</summary>
    public async Task<TrafficDocument> TrafficAsync(VisiblePrefixes visible, int limit, int waitMs)
    {
        // A router is not connected to the other routers, so it lets a node gather the whole report. That node gets three quarters of the
        // time, so that its answer arrives before this process gives up.
        var status = Status;
        var question = new TrafficQuestion(visible, limit, IsOfAll: false);
        if (status.IsRouter)
        {
            var clusterQuestion = question with { IsOfAll = true, WaitMs = waitMs * 3 / 4 };
            foreach (var gatherer in status.Nodes.Where(static node => node.Alive))
            {
                if (await QueryAsync(gatherer.Node, new(clusterQuestion), waitMs) is { Traffic: { } clusterTraffic })
                {
                    return clusterTraffic;
                }
            }
        }

        var processes = status.Nodes.Select(static node => node.Node).Union([status.Node, .. _others?.Connected ?? []]).Order();
        var parts = new List<TrafficDocument>();

        // ToList starts all queries before the first is awaited. A process that does not answer is listed as missing.
        var queries = processes.Select(process => (process, QueryWithRetriesAsync(process, new(question), waitMs))).ToList();
        foreach (var (process, query) in queries)
        {
            var response = await query;
            parts.Add(response.Traffic ?? new(Requests: 0, IsEstimate: false, Keys: [], Clients: [], Slow: [], Missing: [process.Value]));
        }

        return Traffic.Merge(parts, limit);
    }

    /// <summary>Reads the shards one after the other, page by page. When it is cancelled, it returns what it has counted.</summary>
    public async Task<SizesDocument> SizesAsync(VisiblePrefixes visible, int limit, CancellationToken cancellation)
    {
        var sum = new SizesDocument(0, 0, [], [], []);
        var shards = Status.Shards.Where(static shard => shard.Ranges.Count > 0).ToList();
        var warnings = new List<string>();
        foreach (var (finishedShards, shard) in shards.Index())
        {
            try
            {
                if (!await AddShardAsync(shard))
                {
                    warnings.Add($"Records of shard {shard.Shard} are missing: no answer from {string.Join(", ", shard.Voters)}.");
                }
            }
            catch (OperationCanceledException) when (cancellation.IsCancellationRequested)
            {
                warnings.Add(
                    $"Time ran out after {finishedShards} of {shards.Count} shards, so the numbers are too low. Allow more time.");
                break;
            }
        }

        // Only the warnings in this list make the total inexact. Those of the pages, in sum.Warnings, concern only the rows.
        warnings.AddRange(WarningsAboutAccuracy(shards));
        return sum with
        {
            Prefixes = [.. sum.Prefixes.Take(limit)],
            Warnings = [.. warnings, .. sum.Warnings],
            TotalIsExact = warnings.Count == 0,
        };

        // Adds all pages of a shard to `sum`, and asks the leader first. False if no voter answers.
        async Task<bool> AddShardAsync(ShardStatus shard)
        {
            var voters = new Queue<NodeId>(shard.Voters.OrderByDescending(voter => voter == shard.Leader));
            foreach (var prefix in visible.Readable)
            {
                var from = prefix;
                while (from is not null)
                {
                    cancellation.ThrowIfCancellationRequested();
                    var question = new SizeQuestion(shard.Shard.Value, prefix, from, visible.Prefix.Length, limit);
                    if (await ReadPageAsync(voters, question).Until(cancellation) is not { } page)
                    {
                        return false;
                    }

                    sum = SizePage.Sum(sum, page.Sizes, limit);
                    from = page.Next;
                }
            }

            return true;
        }
    }

    /// <summary>Some of the quotas, with the use that the leaders of their shards report.</summary>
    public async Task<QuotasDocument> QuotasAsync(Func<Quota, bool> isWanted, int waitMs = QuotasMs)
    {
        var status = Status;
        var quotas = status.Quotas.All.Where(isWanted).ToList();
        var shards = status.Shards.Where(shard => quotas.Exists(quota => QuotaSums.HasShare(shard, quota))).ToList();
        var leaders = shards.Select(static shard => shard.Leader).Where(static leader => !leader.IsNone).Distinct();
        var responses = await Task.WhenAll(leaders.Select(leader => QueryAsync(leader, new(Quotas: true), waitMs)));
        return QuotaSums.Of(quotas, shards, [.. responses.SelectMany(static response => response.Quotas ?? [])]);
    }

    private IEnumerable<string> WarningsAboutAccuracy(List<ShardStatus> shardsAtStart)
    {
        if (shardsAtStart.Exists(static shard => shard.IsOpen))
        {
            yield return "Shards in the modes quorum and async are counted without the writes that are not in their log yet.";
        }

        var ranges = shardsAtStart.SelectMany(static shard => shard.Ranges).ToList();
        if (ranges.Sum(static range => range.Last - range.First + 1) != Slot.Count
            || !ranges.SequenceEqual(Status.Shards.SelectMany(static shard => shard.Ranges)))
        {
            yield return "Slots have moved, or their shard is not known here. Their records may be missing, or be counted twice.";
        }
    }

    // Asks the first voter in the queue. A voter that does not answer is removed from the queue, so that later pages skip it.
    private async Task<SizePage?> ReadPageAsync(Queue<NodeId> voters, SizeQuestion question)
    {
        while (voters.TryPeek(out var voter))
        {
            if (await QueryAsync(voter, new(Sizes: question), PageTimeoutMs) is { Sizes: { } page })
            {
                return page;
            }

            voters.Dequeue();
        }

        return null;
    }

    /// <summary>
    /// Like <see cref="QueryAsync"/>, but retries if the process is so slow that the connection to it breaks before it answers.
    /// </summary>
    private async Task<InquiryResponse> QueryWithRetriesAsync(NodeId process, Inquiry inquiry, int timeoutMs)
    {
        var beganMs = Machine.Current.NowMs;
        var endMs = beganMs + timeoutMs;
        var response = await QueryAsync(process, inquiry, timeoutMs);

        // A process that is down, or whose release does not support the query, fails at once. A retry would not help in those cases.
        var isSlow = Machine.Current.NowMs - beganMs > RetryMs;
        while (isSlow && response == NoResponse && endMs - Machine.Current.NowMs > RetryMs)
        {
            await Machine.Current.Delay(RetryMs);
            response = await QueryAsync(process, inquiry, (int)Math.Max(1, endMs - Machine.Current.NowMs));
        }

        return response;
    }

    private async Task<InquiryResponse> QueryAsync(NodeId process, Inquiry inquiry, int timeoutMs)
    {
        if (process == Status.Node)
        {
            return await AnswerAsync(inquiry);
        }

        var question = JsonSerializer.SerializeToUtf8Bytes(inquiry, InsightJson.Default.Inquiry);
        return _others is not null && await _others.QueryAsync(process, question, timeoutMs) is { IsEmpty: false } answer
            ? JsonSerializer.Deserialize(answer.Span, InsightJson.Default.InquiryResponse)!
            : new();
    }

    private async Task<InquiryResponse> AnswerAsync(Inquiry inquiry) => inquiry switch
    {
        { Traffic: { IsOfAll: true } all } => new(await TrafficAsync(all.Visible, all.Limit, all.WaitMs ?? UsualWaitMs)),
        { Traffic: { } own } => new(_traffic.Report(Status.Node.Value, own.Visible, own.Limit)),
        { Sizes: { } page } when _bulkReads is { } reads =>
            new(Sizes: await reads.ReadAsync(
                new ShardId(page.Shard), (records, slots) => SizePage.Read(records, slots, page), PageTimeoutMs)),
        { Quotas: true } => new(Quotas: QuotaSums.LedIn(Status)),
        _ => new(),
    };
}

/// <summary>Requests the traffic of one process, or of all processes that it can reach.</summary>
/// <remarks><c>Visible</c> is named <c>Sight</c> in JSON, because nodes of earlier releases read that name.</remarks>
internal sealed record TrafficQuestion(
    [property: JsonPropertyName("Sight")] VisiblePrefixes Visible, int Limit, bool IsOfAll, int? WaitMs = null);

/// <summary>A query to another process. Later releases may add members.</summary>
internal sealed record Inquiry(TrafficQuestion? Traffic = null, SizeQuestion? Sizes = null, bool? Quotas = null);

/// <summary>The response to an <c>Inquiry</c>. It is empty if the process can't answer.</summary>
internal sealed record InquiryResponse(TrafficDocument? Traffic = null, SizePage? Sizes = null, IReadOnlyList<QuotaShare>? Quotas = null);

/// <summary>The JSON format in which processes exchange inquiries and their responses.</summary>
[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(Inquiry))]
[JsonSerializable(typeof(InquiryResponse))]
internal sealed partial class InsightJson : JsonSerializerContext;

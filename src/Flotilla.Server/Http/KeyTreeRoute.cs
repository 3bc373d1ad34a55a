using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Console;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary><c>GET /console/keys?prefix=&amp;type=&amp;flat&amp;cursor=</c>: a page of the data browser (<see cref="KeyWalk"/>).</summary>
internal sealed class KeyTreeRoute(Served served, RequestLimits limits)
{
    /// <summary>The maximum number of concurrent requests, because each one keeps a page of records in memory between its scans.</summary>
    private const int MaxAtOnce = 16;

    private static readonly Dictionary<string, RecordType> Types =
        Enum.GetValues<RecordType>().ToDictionary(RecordTypes.NameOf, StringComparer.Ordinal);

    private static readonly ScanAnswer Overloaded = new(
        ResultCode.Overloaded, [], null, default, default, null, "This node is serving too many listings. Try again later.");

    private readonly Intake _intake = new(limits with { MaxInFlight = MaxAtOnce });

    /// <summary>Answers one page.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        const Parameters known = Parameters.Prefix | Parameters.Cursor | Parameters.Type | Parameters.Flat;
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (CallParameters.TryParse(exchange, query, limits, out var call) is { } callProblem)
        {
            return exchange.Fail(Problems.BadRequest, callProblem);
        }

        if (ListCursor.TryParseRange(query, out var prefix, out var from) is { } rangeProblem)
        {
            return exchange.Fail(Problems.BadRequest, rangeProblem);
        }

        if (RecordRules.ScanRefusal(new ScanRequest(from, prefix, Limit: 1, MaxBytes: 1), out var kind) is { } refusal)
        {
            return exchange.Fail(kind, refusal);
        }

        RecordType? type = Types.TryGetValue(query.Type.ToString(), out var named) ? named : null;
        if (type is null && query.Has(Parameters.Type))
        {
            return exchange.Fail(Problems.BadRequest, $"\"type\" must be one of {string.Join(", ", Types.Keys)}.");
        }

        return AnswerAsync(exchange, new KeyQuery(prefix.ToArray(), from.ToArray(), type, query.Has(Parameters.Flat)), call);
    }

    private static Task Reply(HttpExchange exchange, KeyQuery query, KeyWalk walk, bool isRestricted)
    {
        var json = RecordAnswers.BeginItems(exchange, walk.Records, out var writer);
        writer.WriteStartArray("groups"u8);
        foreach (var group in walk.Groups)
        {
            writer.WriteStartObject();
            RecordAnswers.WriteKey(writer, group.Prefix);
            writer.WriteNumber("keys"u8, group.Keys);
            writer.WriteBoolean("isExact"u8, group.IsExact);
            writer.WriteEndObject();
        }

        writer.WriteEndArray();
        writer.WriteNumber("searched"u8, walk.Searched);
        writer.WriteBoolean("isRestricted"u8, isRestricted);
        if (walk.Next is { } next)
        {
            writer.WriteString("cursor"u8, ListCursor.Encode(query.Prefix.Length, next));
        }

        writer.WriteEndObject();
        return RecordAnswers.SendItems(exchange, json);
    }

    private async Task AnswerAsync(HttpExchange exchange, KeyQuery query, CallOptions call)
    {
        // As with SCAN, a user who may read only some prefixes gets those. The gateway still checks the permission for each scan.
        var readable = served.Authorizer?.PrefixesFor(exchange.Caller!, isWrite: false, query.Prefix) ?? [query.Prefix];
        var isRestricted = readable[0].Length > query.Prefix.Length;
        var walk = new KeyWalk(query, readable, limits.MaxPageBytes);
        var failure = await WalkAsync(walk, call);
        await (failure is null ? Reply(exchange, query, walk, isRestricted) : RecordAnswers.Failed(exchange, failure));
    }

    // Returns the answer of the scan that has failed; null if the page is complete.
    private async Task<ScanAnswer?> WalkAsync(KeyWalk walk, CallOptions call)
    {
        using var admission = _intake.Enter();
        if (!admission.IsFree)
        {
            return Overloaded;
        }

        while (walk.NextScan is { } scan)
        {
            // Each scan takes its own permit, so that the listings of applications can run in between.
            using var permit = await limits.Memory.BeginPageAsync();
            var answer = permit is null ? Overloaded : await served.Gateway.ScanAsync(scan, call);
            if (answer.Code != ResultCode.Ok)
            {
                return answer;
            }

            walk.Add(answer);
        }

        return null;
    }
}

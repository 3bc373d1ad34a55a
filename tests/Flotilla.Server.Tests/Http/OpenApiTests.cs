using System.Text;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Tests.Http;

/// <summary>The OpenAPI document lists what the routes answer, and nothing else.</summary>
public sealed class OpenApiTests
{
    // These need more than a fake gateway to give all their answers; those that other tests get are held against the document, too.
    private static readonly string[] Elsewhere =
    [
        "/backup", "/watch", "/console/{part}", "/console/report", "/console/scale", "/users", "/users/{name}", "/users/{name}/token",
        "/raft/ok-to-stop", "/queues", "/queues/jobs", "/queues/retry", "/queues/purge", "/queues/time", "/queues/prefixes",
        "/console/keys", "/time",
    ];

    private static readonly string[] Reads = ["/kv/{key}", "/kv", "/get", "/Get/{key}", "/elements"];

    private readonly Dictionary<(string Path, string Method), HashSet<string>> _answered = [];

    private readonly SortedSet<string> _wrong = new(StringComparer.Ordinal);

    [Fact, Slow]
    public async Task Every_status_header_and_type_is_in_the_document_and_every_status_there_is_answered()
    {
        await using (var door = await HttpFixture.StartAsync())
        {
            await QueryAllAsync(door);
            await QueryAllAsync(door, headers: ("If-None-Match", "*"));
            await QueryAllAsync(door, headers: ("If-Match", "\"9.9.9.9\""));
            await QueryAllAsync(door, headers: ("Grpc-Timeout", "soon"));
            await QueryAllAsync(door, headers: ("Sec-Fetch-Site", "cross-site"));
            await QueryAllAsync(door, key: new string('k', 5000));
            await QueryAllAsync(door, query: "&waitSeconds=x&node=n9");
            foreach (var code in Enum.GetValues<ChangeCode>())
            {
                door.Changes.Answer = new ChangeAnswer(code, [], null);
                door.Changes.Life = new ShardAnswer(code, default, "active", default, null);
                await QueryAllAsync(door);
            }

            var unconfirmed = new ShardProgress(default, ChangeCode.NotLeader, null) { IsInDoubt = true };
            door.Changes.Answer = new ChangeAnswer(unconfirmed.Code, [unconfirmed], null);
            await QueryAllAsync(door);

            foreach (var code in Enum.GetValues<ResultCode>().Where(static code => code != ResultCode.Ok))
            {
                door.Gateway.AnswerAll(() => Task.FromResult(FakeGateway.Answered(code)));
                door.Gateway.OnScan = _ => new ScanAnswer(code, [], null, default, default, null, null);
                await QueryAllAsync(door, code);
            }
        }

        await using (var door = await HttpFixture.StartAsync(authorizer: new FakeAccess().Authorizer()))
        {
            await QueryAllAsync(door);
        }

        await using (var door = await HttpFixture.StartWaitingAsync(static () => "It waits."))
        {
            await QueryAllAsync(door);
        }

        await using (var door = await HttpFixture.StartAsync(static o => o with { MaxInFlight = 0 }))
        {
            await QueryAllAsync(door);
        }

        // 500 is a defect, which any route may have.
        foreach (var (path, method, statuses) in OpenApi.Operations.Where(static o => !Elsewhere.Contains(o.Path, StringComparer.Ordinal)))
        {
            var (listed, answered) = (Line(statuses), Line(_answered[(path, method)].Append("500")));
            if (listed != answered)
            {
                _wrong.Add($"{method} {path} lists {listed} and answers {answered}");
            }
        }

        Assert.True(_wrong.Count == 0, string.Join('\n', _wrong));
    }

    private static string Line(IEnumerable<string> statuses) =>
        string.Join(' ', statuses.Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal));

    /// <summary>Asks every operation for something that makes sense, but for what is said here.</summary>
    private async Task QueryAllAsync(
        HttpFixture door, ResultCode result = default, string key = "a", string query = "", params (string Name, string Value)[] headers)
    {
        foreach (var (path, method, _) in OpenApi.Operations.Where(o => IsPossible(o.Path, o.Method, result)))
        {
            if (path is "/elements")
            {
                _ = await door.Gateway.ExecuteAsync(Command.Put("a"u8.ToArray(), HashValue.Encode([default])), default);
            }
            else if (Reads.Contains(path, StringComparer.Ordinal))
            {
                _ = await door.PutAsync("/kv/a", "1");
            }

            var target = path.Replace("{key}", key, StringComparison.Ordinal).Replace("{value}", "v", StringComparison.Ordinal)
                .Replace("{address}", "127.0.0.1:50052", StringComparison.Ordinal).Replace("{id}", "n2", StringComparison.Ordinal)
                .Replace("{part}", "modes", StringComparison.Ordinal).Replace("{name}", "ann", StringComparison.Ordinal);
            var fields = path switch
            {
                "/put" => $"key={key}&val=v",
                "/get" or "/delete" or "/elements" => $"key={key}",
                "/kv" when method is "GET" or "HEAD" && key.Length + headers.Length == 1 => "limit=1",
                "/kv" => $"keyBase64={Uri.EscapeDataString(Convert.ToBase64String(Encoding.ASCII.GetBytes(key)))}",
                "/addshard" or "/removeshard" => "shardID=4",
                "/raft/join" or "/raft/leave" => "nodeid=n2&addr=127.0.0.1:50052",
                "/raft/plan-leave" => "nodeid=n2",
                "/raft/maintenance" => "nodeid=n2&seconds=60",
                "/raft/transfer" or "/raft/recover" => "shard=1",
                "/config/quota" when method == "DELETE" => "prefix=a",
                "/config/keyspace-events" => "classes=Egx",
                "/queues/jobs" or "/queues/retry" or "/queues/purge" or "/queues/time" => "name=emails",
                _ => "",
            };
            var body = (path, method) switch
            {
                ("/batch", _) => $$"""{"atomic":true,"commands":[{"op":"check","key":"{{key}}","ifAbsent":true}]}""",
                ("/redis", _) => $"RPUSH {key} x\n",
                ("/config/mode", _) => """{"mode":"raft"}""",
                ("/config/quota", "PUT") => """{"prefix":"a","maxBytes":9}""",
                ("/users/{name}", "PUT") => """{"rights":["read a/"]}""",
                ("/config/ring", _) => """{"paused":true}""",
                ("/kv" or "/kv/{key}", "POST") => """{"increment":1}""",
                (_, "PATCH") => """{"ttlSeconds":60}""",
                ("/kv" or "/kv/{key}", "PUT") => """{"value":"1"}""",
                _ => null,
            };
            target += (fields + query).TrimStart('&') is { Length: > 0 } rest ? "?" + rest : "";
            var reply = await door.SendAsync(method, target, body, headers: headers);
            if (!_answered.TryGetValue((path, method), out var statuses))
            {
                _answered.Add((path, method), statuses = [with(StringComparer.Ordinal)]);
            }

            statuses.Add($"{reply.Status}");
            if (OpenApi.Missing(method, target, reply) is { } missing)
            {
                _wrong.Add(missing);
            }
        }
    }

    /// <summary>A read is never in doubt, a write needs no record, and an increment has no condition.</summary>
    private static bool IsPossible(string path, string method, ResultCode result)
    {
        var isRead = path is "/console/keys" || (method is "GET" or "HEAD" && Reads.Contains(path, StringComparer.Ordinal));
        var isOfQueue = path.StartsWith("/queues", StringComparison.Ordinal);
        return result switch
        {
            ResultCode.Indeterminate or ResultCode.SessionExpired when isOfQueue => method is "POST",
            ResultCode.VersionMismatch when isOfQueue => false,
            ResultCode.VersionMismatch or ResultCode.NotFound when path is "/console/keys" => false,
            ResultCode.Indeterminate or ResultCode.SessionExpired => !isRead,
            ResultCode.NotFound => isRead || path == "/delete" || method is "DELETE" or "PATCH",
            ResultCode.VersionMismatch when path is "/elements" => false,
            ResultCode.VersionMismatch => method is not ("POST" or "PATCH") || !Reads.Contains(path, StringComparer.Ordinal),
            _ => true,
        };
    }
}

using System.Globalization;
using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Grpc;
using Flotilla.Server.Tests.Http;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;
using static Flotilla.Server.Tests.Grpc.KvFixture;
using ScanRequest = Flotilla.Contracts.Protos.ScanRequest;

namespace Flotilla.Server.Tests.Requests;

/// <summary>
/// The responses that clients get when something goes wrong, by both protocols, for each cause and each kind of request:
/// <c>Answers.txt</c>. Released clients rely on codes and statuses.
/// </summary>
public sealed class AnswersTests
{
    private const string Update = "FLOTILLA_UPDATE=1 dotnet run -c Release --project tests/Flotilla.Server.Tests -- -class '*AnswersTests'";

    private static readonly string Long = new('k', 5000);
    private static readonly string LongerThanAny = new('k', ReplicaOptions.LongestKeyBytes + 1);

    private readonly List<(string Cause, List<(string Request, string Answer)> Reported)> _answers = [];

    [Fact]
    public async Task Both_protocols_answer_each_error_as_recorded()
    {
        await ResultsAsync();
        await ChangesAsync();
        await RefusalsAsync();
        await BadRequestsAsync();

        var file = Path.Combine(AppContext.BaseDirectory, "../../../Requests/Answers.txt");
        if (Environment.GetEnvironmentVariable("FLOTILLA_UPDATE") == "1")
        {
            await File.WriteAllTextAsync(file, All(), TestContext.Current.CancellationToken);
        }

        var recorded = await File.ReadAllTextAsync(file, TestContext.Current.CancellationToken);
        Assert.True(recorded == All(), $"Answers have changed. Write the file again, and look at each difference: {Update}");
    }

    /// <summary>What the store answers.</summary>
    private async Task ResultsAsync()
    {
        await using var door = await HttpFixture.StartAsync();
        await using var kv = await StartAsync();
        foreach (var code in Enum.GetValues<ResultCode>().Where(static code => code != ResultCode.Ok))
        {
            foreach (var gateway in new[] { door.Gateway, kv.Gateway })
            {
                gateway.AnswerAll(() => Task.FromResult(FakeGateway.Answered(code)));
                gateway.OnScan = _ => new ScanAnswer(code, [], null, new ShardId(2), new("n2"), "127.0.0.1:8002", null);
            }

            Begin($"the store answers {code}");
            await QueryAllAsync(door, kv);
        }

        foreach (var gateway in new[] { door.Gateway, kv.Gateway })
        {
            gateway.AnswerAll(static () => throw new InvalidOperationException("a defect"));
            gateway.OnScan = static _ => throw new InvalidOperationException("a defect");
        }

        Begin("the store throws");
        await QueryAllAsync(door, kv);
    }

    private async Task QueryAllAsync(HttpFixture door, KvFixture kv)
    {
        await HttpAsync(door, "GET", "/kv/a");
        await HttpAsync(door, "PUT", "/kv/a", """{"value":"v"}""");
        await HttpAsync(door, "DELETE", "/kv/a");
        await HttpAsync(door, "GET", "/kv");
        await HttpAsync(door, "POST", "/batch", """{"atomic":true,"commands":[{"op":"put","key":"a","value":"v"}]}""");
        await GrpcAsync("Get", () => kv.GetAsync(new GetRequest { Key = Bytes("a") }));
        await GrpcAsync("Put", () => kv.PutAsync(new PutRequest { Key = Bytes("a") }));
        await GrpcAsync("Delete", () => kv.DeleteAsync(new DeleteRequest { Key = Bytes("a") }));
        await GrpcAsync("Scan", () => kv.ScanAsync(new ScanRequest()));
        await GrpcAsync("Batch (atomic)", () => kv.BatchAsync(new BatchRequest
        {
            Atomic = true,
            Commands = { new BatchCommand { Put = new PutRequest { Key = Bytes("a") } } },
        }));
    }

    /// <summary>How changes of the cluster end.</summary>
    private async Task ChangesAsync()
    {
        await using var door = await HttpFixture.StartAsync();
        var changes = new FakeChanges();
        await using var kv = await StartAsync(changes: changes);
        foreach (var code in Enum.GetValues<ChangeCode>().Where(static code => code != ChangeCode.Done))
        {
            door.Changes.Answer = changes.Answer = new ChangeAnswer(code, [], null);
            door.Changes.Life = door.Changes.Life with { Code = code, Detail = null };
            Begin($"a change ends with {code}");
            await HttpAsync(door, "POST", "/raft/join?nodeid=n4&addr=127.0.0.1:50054");
            await HttpAsync(door, "GET", "/addshard?shardID=4");
            await GrpcAsync("AddNode", () => kv.Channel.UnaryAsync(
                "/flotilla.v1.KV/AddNode", new AddNodeRequest { Id = "n4", Address = "127.0.0.1:50054" }, AddNodeResponse.Parser,
                null, TestContext.Current.CancellationToken));
        }
    }

    /// <summary>Records the responses to callers who are not authenticated or lack the permission.</summary>
    private async Task RefusalsAsync()
    {
        var access = new FakeAccess();
        var token = $"Bearer {await access.AddAsync("ann", "read x")}";
        await using var door = await HttpFixture.StartAsync(authorizer: access.Authorizer());
        await using var kv = await StartAsync(authorizer: access.Authorizer());
        (string, string)[] callers =
            [("nobody", ""), ("somebody with a wrong token", "Bearer ann.x"), ("somebody without the permission", token)];
        foreach (var (who, header) in callers)
        {
            Begin($"{who} asks");
            await HttpAsync(door, "PUT", "/kv/a", """{"value":"v"}""", ("Authorization", header));
            await GrpcAsync("Put", () => kv.PutAsync(new PutRequest { Key = Bytes("a") }, ("authorization", header)));
        }

        access.State = access.State with { IsKnown = false };
        Begin("the permissions are not known yet");
        await HttpAsync(door, "PUT", "/kv/a", """{"value":"v"}""", ("Authorization", token));
        await GrpcAsync("Put", () => kv.PutAsync(new PutRequest { Key = Bytes("a") }, ("authorization", token)));
    }

    /// <summary>What is wrong with the request itself.</summary>
    private async Task BadRequestsAsync()
    {
        await using var door = await HttpFixture.StartAsync(static o => o with { MaxValueBytes = 100 });
        await using var kv = await StartAsync(new RequestLimits { MaxValueBytes = 100 });
        var value = new string('v', 101);
        async Task PutAsync(string what, string target, string body, PutRequest request, params (string Name, string Value)[] headers)
        {
            Begin(what);
            await HttpAsync(door, "PUT", target, body, headers);
            var metadata = headers.Where(static h => h.Name is "Idempotency-Key").Select(static h => ("idempotency-key", h.Value));
            await GrpcAsync("Put", () => kv.PutAsync(request, [.. metadata]));
        }

        const string body = """{"value":"v"}""";
        await PutAsync("the key is empty", "/kv/", body, new PutRequest());
        await PutAsync("the key is too long", $"/kv/{Long}", body, new PutRequest { Key = Bytes(Long) });
        await PutAsync(
            "the value is too long", "/kv/a", $$"""{"value":"{{value}}"}""", new PutRequest { Key = Bytes("a"), Value = Bytes(value) });
        await PutAsync(
            "the life is too long", "/kv/a?ttlSeconds=1e12", body, new PutRequest { Key = Bytes("a"), TtlMs = ulong.MaxValue });
        await PutAsync(
            "the version is none", "/kv/a", body, new PutRequest { Key = Bytes("a"), ExpectedVersion = "x" }, ("If-Match", "\"x\""));
        await PutAsync(
            "there are two conditions", "/kv/a", body,
            new PutRequest { Key = Bytes("a"), ExpectedVersion = "1.0.1.0", OnlyIfAbsent = true },
            ("If-Match", "\"1.0.1.0\""), ("If-None-Match", "*"));
        await PutAsync("the idempotency key is none", "/kv/a", body, new PutRequest { Key = Bytes("a") }, ("Idempotency-Key", "\""));
        await PutAsync(
            "a prepared write has an idempotency key", "/kv/a?prepare=true", body, new PutRequest { Key = Bytes("a"), Prepare = true },
            ("Idempotency-Key", "a"));

        Begin("an increment has a condition");
        await HttpAsync(door, "POST", "/kv/a", """{"increment":1}""", ("If-None-Match", "*"));
        await GrpcAsync("Put", () => kv.PutAsync(new PutRequest { Key = Bytes("a"), Increment = 1, OnlyIfAbsent = true }));
        Begin("a page is too long");
        await HttpAsync(door, "GET", "/kv?limit=100000000");
        await GrpcAsync("Scan", () => kv.ScanAsync(new ScanRequest { Limit = 100_000_000 }));
        Begin("a prefix is too long");
        await HttpAsync(door, "GET", $"/kv?prefix={LongerThanAny}");
        await GrpcAsync("Scan", () => kv.ScanAsync(new ScanRequest { Prefix = Bytes(LongerThanAny) }));
        Begin("the name of a new node is none");
        await HttpAsync(door, "POST", "/raft/join?nodeid=a,b&addr=127.0.0.1:50054");
        Begin("the address of a new node is none");
        await HttpAsync(door, "POST", "/raft/join?nodeid=n4&addr=x");
    }

    private void Begin(string cause) => _answers.Add((cause, []));

    private async Task HttpAsync(
        HttpFixture door, string method, string target, string? body = null, params (string Name, string Value)[] headers)
    {
        var reply = await door.SendAsync(method, target, body, headers: [.. headers.Where(static h => h.Value.Length > 0)]);
        Say(
            $"{method} {target.Replace(LongerThanAny, "kkk…", StringComparison.Ordinal).Replace(Long, "kkk…", StringComparison.Ordinal)}",
            reply.Status.ToString(CultureInfo.InvariantCulture), reply.Of("code"), reply.Of("detail"));
    }

    private async Task GrpcAsync<T>(string method, Func<Task<T>> call)
        where T : IMessage
    {
        try
        {
            await call();
            Say(method, "Ok", null, null);
        }
        catch (RpcException e)
        {
            Say(method, e.Status.Code.ToString(), e.Status.FlotillaCode, e.Status.Message);
        }
    }

    private void Say(string request, string status, string? code, string? detail) =>
        _answers[^1].Reported.Add((request, $"{status} {code}{(detail is null ? "" : $": {detail}")}".TrimEnd()));

    /// <summary>Each cause with the answers to it, and the requests that get each.</summary>
    private string All() => string.Join('\n', _answers.Select(static one => $"{one.Cause}\n" + string.Concat(
        one.Reported.GroupBy(static reported => reported.Answer, static reported => reported.Request, StringComparer.Ordinal)
            .Select(static same => $"  {string.Join(", ", same)}\n    {same.Key}\n"))));
}

using System.Buffers.Text;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Security;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Primitives;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Tests.Http;

/// <summary>Who may do what over HTTP when permissions are checked.</summary>
public sealed class AccessTests : IDisposable
{
    private readonly FakeAccess _access = new();
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-access-");

    private string AuditFile => Path.Combine(_folder.FullName, "audit.log");

    private List<string> SimulatedAudit => SimulatedWorld.Current.Client.Logs.GetValueOrDefault(AuditFile, []);

    public void Dispose() => _folder.Delete(recursive: true);

    [Fact]
    [Trait("Hazard", "65")]
    public async Task Every_route_but_probes_and_pages_without_data_is_refused_without_a_token()
    {
        await using var door = await StartAsync();
        foreach (var (path, method, _) in OpenApi.Operations)
        {
            var target = path.Replace("{key}", "a", StringComparison.Ordinal).Replace("{part}", "events", StringComparison.Ordinal);
            var reply = await door.SendAsync(method, target);
            var isOpen = path is "/" or "/livez" or "/readyz" or "/openapi/v1.json";
            Assert.True(isOpen == reply.Status is not 401, $"{method} {path}: {reply.Status}");
        }

        Assert.Empty(door.Gateway.Writes);
        Assert.Empty(door.Gateway.Reads);
        Assert.Empty(door.Changes.Requested);
    }

    [Fact]
    [Trait("Hazard", "65")]
    public async Task The_routes_of_queues_need_the_permissions_for_the_keys_of_the_queue()
    {
        var users = new[] { "read other/", "read shop/", "write shop/" };
        var tokens = new List<(string, string)[]>();
        foreach (var permission in users)
        {
            tokens.Add(Bearer(await _access.AddAsync($"user{tokens.Count}", permission)));
        }

        await using var door = await StartAsync();
        var key = Encoding.UTF8.GetBytes($"shop/queue/{{emails}}/dead/1000000000000-{new string('a', 24)}-001");
        var job = new Data.Record(key, "{}"u8.ToArray(), new Data.Version(1, 0, 1, 0), 0);

        // A ShardMoment at the job's version: the mode epoch, the log index, one range with all slots, and their epoch.
        var moment = new EncodedWriter();
        Array.ForEach<ulong>([0, 1, 1, 0, Slot.Count, 1, Slot.Count], moment.Varint);
        door.Gateway.OnScan = _ => new ScanAnswer(ResultCode.Ok, [job], null, default, default, null, null)
        {
            TimeMs = 2000000000000,
            Moments = [moment.Written],
        };
        foreach (var (path, method, _) in OpenApi.Operations.Where(static one => one.Path.StartsWith("/queues", StringComparison.Ordinal)))
        {
            var target = path is "/queues/prefixes" ? $"{path}?prefix=shop/" : $"{path}?prefix=shop&name=emails";
            var replies = await Task.WhenAll(tokens.Select(token => door.SendAsync(method, target, headers: token)));
            Assert.Equal([403, method is "GET" ? 200 : 403, 200], replies.Select(static reply => reply.Status));
        }
    }

    [Fact]
    public async Task The_backup_permission_opens_one_route_and_the_hashes_in_a_backup_open_none()
    {
        var (nightly, none) = (Bearer(await _access.AddAsync("nightly", "backup")), Bearer(await _access.AddAsync("none")));
        await using var door = await StartAsync();
        foreach (var (path, method, _) in OpenApi.Operations)
        {
            var target = path.Replace("{part}", "modes", StringComparison.Ordinal);
            var with = await door.SendAsync(method, target, headers: nightly);
            var without = await door.SendAsync(method, target, headers: none);
            Assert.True(path is "/backup" ? (with.Status, without.Status) is (not 403, 403) : with.Status == without.Status, path);
        }

        Assert.Empty(door.Gateway.Writes);
        Assert.Empty(door.Changes.Requested);
        Assert.Equal(204, (await door.SendAsync("PUT", "/backup?bytes=7", headers: nightly)).Status);
        (await door.SendAsync("PUT", "/backup?bytes=-7", headers: nightly)).IsProblem(400, "bad_request");
        var hash = Convert.ToBase64String(_access.Users.All.Users[^1].Tokens[0].Hash.Span);
        Assert.Equal(401, (await door.GetAsync("/status", Bearer($"none.{hash}"))).Status);
    }

    /// <summary>RFC 6750, section 3.</summary>
    [Fact]
    public async Task A_refusal_tells_programs_what_is_wrong_with_the_token()
    {
        var ann = Bearer(await _access.AddAsync("ann", "read a/"));
        await using var door = await StartAsync();
        Assert.Equal((401, "Bearer"), await RequestAsync("/kv/a/1"));
        Assert.Equal((401, "Bearer"), await RequestAsync("/kv/a/1", ("Authorization", "Basic YTpi")));
        Assert.Equal((401, "Bearer error=\"invalid_token\""), await RequestAsync("/kv/a/1", Bearer("ann.WRONG")));
        Assert.Equal((403, "Bearer error=\"insufficient_scope\""), await RequestAsync("/kv/b/1", ann));
        Assert.Equal((403, "Bearer error=\"insufficient_scope\""), await RequestAsync("/users", ann));
        Assert.Equal((404, ""), await RequestAsync("/kv/a/1", ann));

        async Task<(int, string)> RequestAsync(string target, params (string, string)[] headers)
        {
            var reply = await door.GetAsync(target, headers);
            return (reply.Status, reply.Message.Headers.WwwAuthenticate.ToString());
        }
    }

    [Fact]
    [Trait("Hazard", "65")]
    public async Task A_token_for_a_prefix_reads_below_it_and_nothing_else()
    {
        var all = Bearer(await _access.AddAsync("all", "write"));
        var ann = Bearer(await _access.AddAsync("ann", "read a/"));
        await using var door = await StartAsync();
        foreach (var key in new[] { "a/1", "b/1" })
        {
            Assert.Equal(200, (await door.PutAsync("/kv/" + key, "v", all)).Status);
        }

        foreach (var target in new[]
        {
            "/kv/a/1", "/get?key=a/1", "/Get/a/1", "/kv?prefix=a/", "/kv?prefix=a/1", "/kv?keyBase64=YS8x", "/kv?keys=a/1",
        })
        {
            Assert.True((await door.GetAsync(target, ann)).Status == 200, target);
        }

        foreach (var target in new[]
        {
            "/kv/b/1", "/get?key=b/1", "/Get/b/1", "/kv?prefix=b/", "/kv", "/kv?prefix=a", "/kv?keyBase64=Yi8x", "/kv?keys=a/1,b/1",
            "/backup?shard=1", "/users", "/kv/a",
        })
        {
            (await door.GetAsync(target, ann)).IsProblem(403, "forbidden");
        }

        (await door.PutAsync("/kv/a/1", "w", ann)).IsProblem(403, "forbidden");
        (await door.SendAsync("PUT", "/config/mode", """{"mode":"sync"}""", headers: ann)).IsProblem(403, "forbidden");
        Assert.Equal(200, (await door.GetAsync("/status", ann)).Status);
    }

    [Fact]
    [Trait("Hazard", "65")]
    public async Task Each_command_of_a_batch_is_decided_by_its_own_key()
    {
        var ann = Bearer(await _access.AddAsync("ann", "read b/", "write a/"));
        await using var door = await StartAsync();
        var batch = """
            {"commands":[{"op":"put","key":"a/1","value":"v"},{"op":"put","key":"b/1","value":"v"},
            {"op":"get","key":"b/1"},{"op":"get","key":"c"}]}
            """;
        var results = (await door.SendAsync("POST", "/batch", batch, headers: ann)).Json.GetProperty("results").EnumerateArray()
            .Select(static result => result.GetProperty("status").GetInt32());
        Assert.Equal([200, 403, 404, 403], results);
        var atomic = """{"atomic":true,"commands":[{"op":"put","key":"a/{x}","value":"v"},{"op":"put","key":"b/{x}","value":"v"}]}""";
        (await door.SendAsync("POST", "/batch", atomic, headers: ann)).IsProblem(403, "forbidden");
        Assert.Single(door.Gateway.Writes);
    }

    [Fact]
    [Trait("Hazard", "66")]
    public async Task Earlier_tokens_stay_valid_until_all_are_revoked_and_then_end_at_once()
    {
        await using var door = await StartAsync();
        var tokens = new List<(string, string)[]> { Bearer(await _access.AddAsync("ann", "read")) };
        for (var i = 0; i < 9; i++)
        {
            tokens.Add(Bearer((await _access.Users.AddTokenAsync("ann", null, FakeAccess.Timeout)).Token!));
        }

        Assert.Null((await _access.Users.AddTokenAsync("ann", null, FakeAccess.Timeout)).Token);
        Assert.Equal((200, 200), ((await door.GetAsync("/kv", tokens[0])).Status, (await door.GetAsync("/kv", tokens[9])).Status));
        await _access.Users.RevokeAsync("ann", exceptNewest: false, FakeAccess.Timeout);
        Assert.Contains("revoked", (await door.GetAsync("/kv", tokens[9])).IsProblem(401, "unauthenticated"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Users_are_managed_over_their_routes_and_one_administrator_stays()
    {
        var root = Bearer(await _access.AddAsync("root", "admin"));
        await using var door = await StartAsync();
        var set = await door.SendAsync("PUT", "/users/ann", """{"rights":["read a/","write","operate"]}""", headers: root);
        Assert.Equal("""{"name":"ann","rights":["read a/","write","operate"],"tokens":0}""", set.Text);
        var token = (await door.SendAsync("POST", "/users/ann/token", headers: root)).Of("token")!;
        Assert.StartsWith("ann.", token, StringComparison.Ordinal);
        Assert.Equal(200, (await door.PutAsync("/kv/x", "v", Bearer(token))).Status);
        Assert.DoesNotContain(token[4..], (await door.GetAsync("/users", root)).Text, StringComparison.Ordinal);
        Assert.Equal(204, (await door.SendAsync("DELETE", "/users/admin", headers: root)).Status);
        var refusal = (await door.SendAsync("DELETE", "/users/root", headers: root)).IsProblem(400, "bad_request");
        Assert.Contains("last user", refusal, StringComparison.Ordinal);
        (await door.SendAsync("POST", "/users/eve/token", headers: root)).IsProblem(404, "not_found");
        foreach (var body in new[] { "", "{}", """{"rights":null}""", """{"rights":["fly"]}""", """{"rights":["operate a/"]}""" })
        {
            (await door.SendAsync("PUT", "/users/ann", body, headers: root)).IsProblem(400, "bad_request");
        }

        Assert.Equal(204, (await door.SendAsync("DELETE", "/users/ann", headers: root)).Status);
        (await door.GetAsync("/kv/x", Bearer(token))).IsProblem(401, "unauthenticated");
    }

    [Fact]
    public async Task A_user_gets_a_Redis_database_and_keeps_it_when_its_permissions_change()
    {
        var root = Bearer(await _access.AddAsync("root", "admin"));
        await using var door = await StartAsync();
        (await SetAsync("\"a}b\"")).IsProblem(400, "bad_request");
        Assert.Equal("shop", (await SetAsync("\"shop\"")).Of("redisDatabase"));
        Assert.Equal("""{"name":"ann","rights":[],"tokens":0}""", (await SetAsync("\"0\"")).Text);
        await door.SendAsync("PUT", "/users", """{"users":[{"name":"ann","rights":["read"],"redisDatabase":"restored"}]}""", headers: root);
        Assert.Equal("restored", (await SetAsync("null")).Of("redisDatabase"));

        Task<Reply> SetAsync(string json) =>
            door.SendAsync("PUT", "/users/ann", $$"""{"rights":[],"redisDatabase":{{json}}}""", headers: root);
    }

    [SimulatedFact]
    public async Task The_audit_log_has_changes_and_refusals_and_neither_values_nor_tokens()
    {
        var token = await _access.AddAsync("ann", "write a/", "operate");
        await using var door = await StartAsync();
        await door.PutAsync("/kv/a/1", "SECRET", Bearer(token));
        await door.GetAsync("/put?key=b/1&val=SECRET", Bearer(token));
        await door.GetAsync("/Put/b%0A%22/SECRET", Bearer(token));
        await door.SendAsync("PUT", "/config/mode", """{"mode":"sync"}""", headers: Bearer(token));
        await door.GetAsync("/kv/b/1", Bearer("ann.WRONG"));
        await Claim.WithinAsync(0.01, () => SimulatedAudit.Count >= 4, "four lines");
        var lines = SimulatedAudit.Select(static line => JsonElement.Parse(line)).ToArray();
        string[] Of(string name) => [.. lines.Select(line => line.TryGetProperty(name, out var value) ? value.GetString()! : "-")];
        Assert.Equal(["user:ann", "user:ann", "user:ann", "nobody"], Of("who"));
        Assert.Equal(["put", "put", "PUT /config/mode sync all shards", "GET /kv/{key}"], Of("what"));
        Assert.Equal(["b/1", "b\n\"", "-", "-"], Of("key"));
        Assert.Equal(["refused", "refused", "done", "refused"], Of("result"));
        Assert.All(Of("from"), static from => Assert.Equal("127.0.0.1", from));
        var text = string.Concat(SimulatedAudit);
        Assert.DoesNotContain("SECRET", text, StringComparison.Ordinal);
        Assert.DoesNotContain("WRONG", text, StringComparison.Ordinal);
    }

    [SimulatedFact]
    public async Task The_audit_log_has_the_deletion_of_a_prefix_but_not_its_listing()
    {
        var token = await _access.AddAsync("ann", "write a/");
        await using var door = await StartAsync();
        await door.GetAsync("/kv?prefix=a/listed", Bearer(token));
        await door.GetAsync("/kv?prefix=a/%0A", [.. Bearer(token), ("Flotilla-Purpose", "delete")]);
        await Claim.WithinAsync(0.01, () => SimulatedAudit.Count > 0, "the line is written");
        var line = JsonElement.Parse(Assert.Single(SimulatedAudit));
        string Of(string name) => line.GetProperty(name).GetString()!;
        Assert.Equal(("user:ann", "delete prefix", "a/\n", "begun"), (Of("who"), Of("what"), Of("key"), Of("result")));
    }

    [Fact]
    public async Task In_mode_log_nothing_is_refused_and_everything_that_would_be_is_written_down()
    {
        await using var door = await StartAsync(AuthMode.Log);
        Assert.Equal(200, (await door.PutAsync("/kv/a", "v")).Status);
        var audit = await File.ReadAllTextAsync(AuditFile, TestContext.Current.CancellationToken);
        Assert.Contains("would be refused", audit, StringComparison.Ordinal);
        Assert.Contains("\"from\":\"127.0.0.1\"", audit, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Without_a_confirmation_for_too_long_users_are_refused()
    {
        var ann = Bearer(await _access.AddAsync("ann", "write"));
        await using var door = await StartAsync(maxAge: TimeSpan.FromSeconds(10));
        Assert.Equal(200, (await door.PutAsync("/kv/a", "v", ann)).Status);
        _access.AgeMs = 10_001;
        var refusal = (await door.PutAsync("/kv/a", "v", ann)).IsProblem(503, "no_quorum");
        Assert.Contains("authenticate with a node's certificate", refusal, StringComparison.Ordinal);
        _access.AgeMs = 0;
        Assert.Equal(200, (await door.PutAsync("/kv/a", "v", ann)).Status);
        _access.State = _access.State with { IsKnown = false };
        (await door.PutAsync("/kv/a", "v", ann)).IsProblem(503, "no_quorum");
    }

    [Fact]
    public async Task A_request_that_names_no_caller_is_refused_by_the_gateway()
    {
        var gateway = new Server.Requests.Served(new FakeGateway(), _access.Authorizer()).Gateway;
        var key = Encoding.UTF8.GetBytes("a");
        Assert.Equal(ResultCode.Forbidden, (await gateway.GetAsync(key, CallOptions.Default)).Result.Code);
        Assert.Equal(ResultCode.Forbidden, (await gateway.ExecuteAsync(Command.Put(key, key), CallOptions.Default)).Result.Code);
        Assert.Equal(ResultCode.Forbidden, (await gateway.ScanAsync(new ScanRequest(default, default, 1, 1), CallOptions.Default)).Code);
    }

    [Fact]
    [Trait("Hazard", "65")]
    public async Task Redis_commands_need_the_permissions_for_each_of_their_keys()
    {
        var token = await _access.AddAsync("ann", "read b/", "write a/");
        var (authorizer, store) = (_access.Authorizer(), new FakeGateway());
        store.AnswerAll(static () => Task.FromResult(new Answer(CommandResult.Of(ResultCode.Ok), default, default, null, null)));
        var caller = authorizer.Identify(null, new ConnectionSecurity { IsTls = true }, token.AsMemory(), null);
        var gateway = new Server.Requests.Served(store, authorizer).Gateway;
        foreach (var (commands, watched, code) in new[]
        {
            (new[] { "SET a/1 v", "GET b/1" }, "b/1", ResultCode.Ok),
            (["GET a/1", "GETDEL b/1"], "a/1", ResultCode.Forbidden),
            (["MSET a/1 v b/1 v"], "a/1", ResultCode.Forbidden),
            (["GET a/1", "GET c"], "a/1", ResultCode.Forbidden),
            (["GET a/1"], "c", ResultCode.Forbidden),
            (["NONSENSE a/1"], "a/1", ResultCode.BadRequest),
        })
        {
            var script = RedisBatch.Of(
                [.. commands.Select(static line => line.Split(' ').Select(BytesOf).ToArray())], [(BytesOf(watched), default)]);
            Assert.Equal(code, (await gateway.ExecuteAsync(script, CallOptions.Default with { Caller = caller })).Result.Code);
        }

        Assert.Single(store.Writes);

        static ReadOnlyMemory<byte> BytesOf(string text) => Encoding.UTF8.GetBytes(text);
    }

    [Fact]
    public void A_full_audit_log_is_renamed_and_the_oldest_is_deleted()
    {
        using (var log = new AuditLog(AuditFile, Microsoft.Extensions.Logging.Abstractions.NullLogger.Instance))
        {
            for (var i = 0; i < AuditLog.Kept + 2; i++)
            {
                log.Write(null, null, $"{i}", null, "done");
                using var file = new FileStream(AuditFile, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
                file.SetLength(AuditLog.MaxBytes);
            }

            log.Write(null, null, "last", null, "done");
        }

        var files = _folder.GetFiles().Select(static file => file.Name).Order(StringComparer.Ordinal);
        Assert.Equal("audit.log audit.log.1 audit.log.2 audit.log.3 audit.log.4", string.Join(' ', files));
        Assert.Contains("\"last\"", File.ReadAllText(AuditFile), StringComparison.Ordinal);
    }

    [SimulatedFact]
    public async Task Lines_of_a_loop_reach_the_audit_log_in_their_order()
    {
        var written = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using var log = new AuditLog(AuditFile, Microsoft.Extensions.Logging.Abstractions.NullLogger.Instance);
        Machine.Current.SharedLoops.Next().Post(() =>
        {
            Enumerable.Range(0, 20).ToList().ForEach(i => log.Write(null, null, $"line {i}", null, "done"));
            written.SetResult();
        });
        await written.Task;
        await Claim.WithinAsync(0.01, () => SimulatedAudit.Count == 20, "all lines are stored");
        Assert.All(SimulatedAudit, static (line, i) => Assert.Contains($"\"line {i}\"", line, StringComparison.Ordinal));
    }

    [Fact]
    public void A_moved_audit_log_begins_anew_and_an_unwritable_one_costs_no_line()
    {
        var lines = new StringWriter { NewLine = "\n" };
        using var loggers = new TextLoggerFactory(lines);
        using var log = new AuditLog(AuditFile, loggers.CreateLogger("Flotilla.Security"));
        log.Write("ann", null, "first", null, "done");
        File.Move(AuditFile, AuditFile + ".old");
        log.Write("ann", null, "second", null, "done");
        Assert.Contains("\"second\"", Assert.Single(File.ReadAllLines(AuditFile)), StringComparison.Ordinal);

        // Nobody can write to a folder as to a file, not even root.
        File.Delete(AuditFile);
        Directory.CreateDirectory(AuditFile);
        log.Write("ann", null, "third", null, "done");
        log.Write("ann", null, "fourth", null, "done");
        Assert.Contains($"'{AuditFile}' is denied (check the owner and the permissions", log.Problem, StringComparison.Ordinal);
        Directory.Delete(AuditFile);
        Assert.Null(log.Problem);
        log.Write("ann", null, "fifth", null, "done");
        Assert.Contains("\"fifth\"", Assert.Single(File.ReadAllLines(AuditFile)), StringComparison.Ordinal);
        var said = lines.ToString().Split('\n', StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal("3021 3020 3020", string.Join(' ', said.Select(static line => line.Split(' ')[2])));
        Assert.Contains("\"fourth\"", said[2], StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Hazard", "69")]
    public async Task A_token_has_256_random_bits_so_that_nobody_can_guess_one()
    {
        var tokens = new[]
        {
            await _access.AddAsync("ann", "read"), (await _access.Users.AddTokenAsync("ann", null, FakeAccess.Timeout)).Token!,
        };
        Assert.All(tokens, static token => Assert.Equal(32, Base64Url.DecodeFromChars(token.AsSpan(4)).Length));
        Assert.NotEqual(tokens[0], tokens[1], StringComparer.Ordinal);
    }

    [Theory]
    [Trait("Hazard", "67")]
    [InlineData("node:n2", true)]
    [InlineData("router:r1", true)]
    [InlineData("user:admin", false)]
    [InlineData(null, false)]
    public void Only_nodes_and_routers_may_speak_as_one(string? identity, bool may)
    {
        using var certificates = new TestCertificates();
        var credentials = certificates.NodeCredentials();
        var connection = new ConnectionSecurity
        {
            IsTls = true,
            Identity = identity is not null && Identity.TryParse(identity, out var parsed) ? parsed : null,
        };
        foreach (var path in new[] { PeerCodec.StreamPath, JoinCodec.Path, JoinCodec.AdoptPath })
        {
            Assert.Equal(may, PeerRules.Refusal(path, connection, credentials) is null);
            Assert.NotNull(PeerRules.Refusal(path, new ConnectionSecurity(), credentials));
        }

        Assert.Null(PeerRules.Refusal("/flotilla.v1.KV/Get", connection, credentials));
    }

    private static (string, string)[] Bearer(string token) => [("Authorization", "Bearer " + token)];

    private Task<HttpFixture> StartAsync(AuthMode mode = AuthMode.On, TimeSpan? maxAge = null)
    {
        var authorizer = _access.Authorizer(mode, maxAge, AuditFile);
        return HttpFixture.StartAsync(authorizer: authorizer, users: _access.Users);
    }
}

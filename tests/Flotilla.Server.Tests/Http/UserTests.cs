using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Topology.Access;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Tests.Http;

/// <summary>The capacity for users, the expiry and revocation of tokens, revoked certificates, and users from a backup.</summary>
public sealed class UserTests
{
    private static readonly TimeSpan Timeout = FakeAccess.Timeout;

    private readonly FakeAccess _access = new();

    private UserChanges Users => _access.Users;

    [Fact]
    public async Task An_unconfirmed_revocation_is_indeterminate_and_never_half_done()
    {
        var root = Bearer(await _access.AddAsync("root", "admin"));
        var ann = Bearer(await _access.AddAsync("ann", "read"));
        await using var door = await HttpFixture.StartAsync(authorizer: _access.Authorizer(), users: Users);
        _access.Outcome = ChangeCode.UnderWay;
        (await door.SendAsync("DELETE", "/users/ann/token?certificates=true", headers: root)).IsProblem(504, "indeterminate");
        Assert.Equal(401, (await door.GetAsync("/kv", ann)).Status);
    }

    [Fact, Slow]
    public async Task Five_thousand_users_fit_with_two_tokens_each_and_a_change_writes_one_page()
    {
        for (var i = 0; i < 5000; i++)
        {
            Assert.Equal(ChangeCode.Done, (await SetAsync($"customer-{i:0000}", $"write customers/{i:0000}/")).Code);
            Assert.NotNull((await Users.AddTokenAsync($"customer-{i:0000}", null, Timeout)).Token);
        }

        Assert.Equal(5001, Users.All.Users.Count);
        var before = _access.State.Pages;
        var second = (await Users.AddTokenAsync("customer-0123", null, Timeout)).Token!;
        var changed = Assert.Single(_access.State.Pages.NewerThan(before));
        Assert.InRange(changed.Content.Length, 1, 16 << 10);
        Assert.Equal("user:customer-0123", Identify(_access.Authorizer(), second).ToString());
    }

    [Fact]
    public async Task A_user_gets_a_second_token_when_there_is_no_space_for_anything_else()
    {
        await SetAsync("shop", "write a/");
        await SetAsync("new", "write a/");
        Assert.NotNull((await Users.AddTokenAsync("shop", null, Timeout)).Token);
        var length = 1000;
        ChangeAnswer? refusal = null;
        for (var i = 0; length > 0; i++)
        {
            var answer = await SetAsync($"c{i}", "write " + new string('x', length));
            (refusal, length) = answer.Code == ChangeCode.Done ? (refusal, length) : (answer, length / 2);
        }

        Assert.Contains("2048 KiB", refusal!.Detail, StringComparison.Ordinal);
        Assert.NotEqual(ChangeCode.Done, (await SetAsync("one-more", "write")).Code);
        foreach (var name in new[] { "shop", "new", "new", "c0", "c0", "admin", "admin" })
        {
            Assert.NotNull((await Users.AddTokenAsync(name, null, Timeout)).Token);
        }

        // Whoever uses the new token now revokes the earlier one, and so has capacity for the next.
        Assert.Single((await Users.RevokeAsync("shop", exceptNewest: true, Timeout)).User!.Tokens);
        Assert.NotNull((await Users.AddTokenAsync("shop", null, Timeout)).Token);
    }

    [Fact]
    public async Task A_token_ends_by_itself_and_only_its_owner_learns_why()
    {
        var root = Bearer(await _access.AddAsync("root", "admin"));
        await _access.AddAsync("ann", "read");
        await using var door = await HttpFixture.StartAsync(authorizer: _access.Authorizer(), users: Users);
        var made = await door.SendAsync("POST", "/users/ann/token", """{"ttlSeconds":3600}""", headers: root);
        Assert.Equal("2030-01-01T01:00:00Z", made.Of("ends"));
        var ann = Bearer(made.Of("token")!);
        Assert.Equal(200, (await door.GetAsync("/kv", ann)).Status);
        Assert.Contains("""{"name":"ann","rights":["read"],"tokens":2,"ends":[null,"2030-01-01T01:00:00Z"]}""",
            (await door.GetAsync("/users", root)).Text, StringComparison.Ordinal);

        _access.Clock.Now += TimeSpan.FromSeconds(3599);
        Assert.Equal(200, (await door.GetAsync("/kv", ann)).Status);
        _access.Clock.Now += TimeSpan.FromSeconds(1);
        Assert.Contains(
            "expired on 2030-01-01 01:00:00",
                (await door.GetAsync("/kv", ann)).IsProblem(401, "unauthenticated"), StringComparison.Ordinal);
        Assert.DoesNotContain(
            "2030", (await door.GetAsync("/kv", Bearer("ann.guessed"))).IsProblem(401, "unauthenticated"), StringComparison.Ordinal);
        Assert.Contains(
            """{"name":"ann","rights":["read"],"tokens":1}""", (await door.GetAsync("/users", root)).Text, StringComparison.Ordinal);

        foreach (var body in new[]
        {
            """{"ttlSeconds":0}""", """{"ttlSeconds":"1h"}""", """{"ttl":3600}""", "x", """{"ttlSeconds":1e300}""",
        })
        {
            (await door.SendAsync("POST", "/users/ann/token", body, headers: root)).IsProblem(400, "bad_request");
        }
    }

    [Fact]
    public async Task An_open_watch_ends_with_its_token()
    {
        await _access.AddAsync("ann", "read");
        var authorizer = _access.Authorizer();
        var caller = Identify(authorizer, (await Users.AddTokenAsync("ann", TimeSpan.FromMinutes(1), Timeout)).Token!);
        Assert.Same(caller, authorizer.Renew(caller));
        _access.Clock.Now += TimeSpan.FromMinutes(1);
        Assert.NotNull(authorizer.Check(authorizer.Renew(caller), isWrite: false, "a"u8, "watch"));
    }

    [Fact]
    public async Task Certificates_that_were_made_before_they_were_revoked_are_refused_also_on_open_connections()
    {
        using var certificates = new Testing.TestCertificates();
        var credentials = certificates.NodeCredentials();
        credentials.Revocations = Revocations.By(_access);
        var (node, user) = (new Identity(IdentityKind.Node, "n3"), new Identity(IdentityKind.User, "admin"));
        var now = _access.Clock.Now;
        ConnectionSecurity Of(Identity identity, DateTimeOffset made) => new(credentials, made) { IsTls = true, Identity = identity };
        var (old, other) = (Of(node, now), Of(new Identity(IdentityKind.Node, "n2"), now));
        var authorizer = _access.Authorizer();
        var caller = authorizer.Identify(null, old, null, null);
        Assert.Null(authorizer.Check(caller, PermissionKind.Admin, "users"));

        Assert.Equal(ChangeCode.Done, (await Users.RevokeCertificatesAsync([node], Timeout)).Code);
        Assert.Contains(
            "revoked", authorizer.Check(authorizer.Renew(caller), PermissionKind.Admin, "users")!.Detail, StringComparison.Ordinal);
        Assert.NotNull(PeerRules.Refusal(PeerCodec.StreamPath, old, credentials));
        Assert.Null(PeerRules.Refusal(PeerCodec.StreamPath, other, credentials));
        Assert.Null(PeerRules.Refusal(PeerCodec.StreamPath, Of(node, now.AddSeconds(1)), credentials));

        // The same for a user, whose tokens stay valid.
        var admin = authorizer.Identify(null, Of(user, now), null, null);
        Assert.True(admin.Has(PermissionKind.Admin));
        Assert.Equal(ChangeCode.Done, (await Users.RevokeCertificatesAsync([user], Timeout)).Code);
        Assert.False(authorizer.Renew(admin).Has(PermissionKind.Admin));
        Assert.True(authorizer.Identify(null, Of(user, now.AddSeconds(1)), null, null).Has(PermissionKind.Admin));

        // It outlasts the user, and an older revocation does not replace a newer one.
        await _access.AddAsync("root", "admin");
        await Users.RemoveAsync("admin", Timeout);
        await Users.RestoreAsync(new([], new Dictionary<string, long>(StringComparer.Ordinal) { ["user:admin"] = 5 }), Timeout);
        await _access.AddAsync("admin", "admin");
        Assert.False(authorizer.Identify(null, Of(user, now), null, null).Has(PermissionKind.Admin));
    }

    [Fact]
    public async Task A_wrong_clock_revokes_nobody_for_longer_than_until_the_next_revocation()
    {
        var admin = new Identity(IdentityKind.User, "admin");
        var now = _access.Clock.Now;
        _access.Clock.Now += TimeSpan.FromDays(300);
        await Users.RevokeCertificatesAsync([admin], Timeout);
        _access.Clock.Now = now;
        Assert.NotNull(Revocations.By(_access)(admin, now.AddDays(1)));
        await Users.RevokeCertificatesAsync([admin], Timeout);
        Assert.Null(Revocations.By(_access)(admin, now.AddDays(1)));
        Assert.NotNull(Revocations.By(_access)(admin, now));
    }

    [Fact]
    public void A_new_process_refuses_nodes_until_it_knows_which_certificates_are_revoked()
    {
        using var certificates = new Testing.TestCertificates();
        _access.State = _access.State with { IsKnown = false };
        var authorizer = _access.Authorizer();
        var node = new ConnectionSecurity(certificates.NodeCredentials(), _access.Clock.Now)
        {
            IsTls = true,
            Identity = new Identity(IdentityKind.Node, "n3"),
        };
        AuthRefusal? Check() => authorizer.Check(authorizer.Identify(null, node, null, null), PermissionKind.Admin, "users");
        Assert.Equal(AuthCode.Unknown, Check()?.Code);

        // No time replaces the list.
        _access.Clock.Now += TimeSpan.FromMinutes(10);
        Assert.Equal(AuthCode.Unknown, Check()?.Code);
        _access.State = _access.State with { IsKnown = true };
        Assert.Null(Check());
    }

    [Fact]
    public async Task A_change_moves_a_user_of_an_old_document_into_its_own_page_and_the_others_stay_valid()
    {
        var token = Convert.ToBase64String(new byte[32]);
        var old = $$"""{"users":[{"name":"admin","rights":["admin"]},{"name":"ann","rights":["read"],"tokens":["{{token}}"]}]}""";
        await _access.ReplaceAsync(0, System.Text.Encoding.UTF8.GetBytes(old), Timeout);
        Assert.Equal([0], _access.State.Pages.Present.Select(static page => page.Number));

        await SetAsync("bob", "read");
        await SetAsync("ann", "write");
        Assert.Equal("admin ann bob", Names(Users));
        Assert.Single(Users.All.Users[1].Tokens);
        Assert.Equal(3, _access.State.Pages.Present.Count());
    }

    [Fact]
    public async Task Users_come_back_from_a_backup_with_tokens_that_have_not_ended()
    {
        var token = await _access.AddAsync("shop", "write a/");
        var short_ = (await Users.AddTokenAsync("shop", TimeSpan.FromHours(1), Timeout)).Token!;
        var stored = Users.All.Users[1].Tokens.Select(static one => one.ToString()).ToArray();
        var cluster = new FakeAccess();
        cluster.Clock.Now = _access.Clock.Now.AddHours(2);
        var root = Bearer(await cluster.AddAsync("root", "admin"));
        await cluster.AddAsync("shop", "admin");
        await using var door = await HttpFixture.StartAsync(authorizer: cluster.Authorizer(), users: cluster.Users);
        var body = $$"""{"users":[{"name":"shop","rights":["write a/"],"tokens":["{{string.Join("\",\"", stored)}}"]}]}""";
        Assert.Equal(204, (await door.SendAsync("PUT", "/users", body, headers: root)).Status);
        Assert.Equal(200, (await door.PutAsync("/kv/a/1", "v", Bearer(token))).Status);
        (await door.PutAsync("/kv/b", "v", Bearer(token))).IsProblem(403, "forbidden");
        (await door.PutAsync("/kv/a/1", "v", Bearer(short_))).IsProblem(401, "unauthenticated");
        Assert.Contains("\"writablePrefixes\":[\"a/\"]", (await door.GetAsync("/config", Bearer(token))).Text, StringComparison.Ordinal);
        (await door.SendAsync("PUT", "/users", body, headers: Bearer(token))).IsProblem(403, "forbidden");
        Assert.Equal("admin root shop", Names(cluster.Users));
        foreach (var wrong in new[]
        {
            "", "[]", """{"users":[{"name":"a b","rights":[]}]}""", """{"users":[{"name":"a","rights":["fly"]}]}""",
        })
        {
            (await door.SendAsync("PUT", "/users", wrong, headers: root)).IsProblem(400, "bad_request");
        }
    }

    private static string Names(UserChanges users) => string.Join(' ', users.All.Users.Select(static user => user.Name));

    private static (string, string)[] Bearer(string token) => [("Authorization", "Bearer " + token)];

    private static Caller Identify(Authorizer authorizer, string token) =>
        authorizer.Identify(null, new ConnectionSecurity { IsTls = true }, token.AsMemory(), null);

    private async Task<ChangeAnswer> SetAsync(string name, string right) =>
        (await Users.SetAsync(name, [Permission.Parse(right, out _)!], Timeout)).Answer;
}

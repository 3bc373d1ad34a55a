using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;

namespace Flotilla.Client.Tests;

/// <summary>The client with TLS, certificates and tokens, and refusals that no retry can change.</summary>
public sealed class Over_TLS : ClientTest, IDisposable
{
    private readonly TestCertificates _certificates = new();

    private string TokenFile => Path.Combine(Path.GetDirectoryName(_certificates.AuthorityFile)!, "ann.token");

    public void Dispose() => _certificates.Dispose();

    [Fact]
    public async Task Each_request_names_its_sender_by_certificate_and_token_and_a_replaced_token_counts()
    {
        await using var server = await NodeProxy.StartAsync(Clock, _certificates.NodeCredentials());
        var token = TokenFile;
        await File.WriteAllTextAsync(token, "ann.first\n", Token);
        _ = _certificates.Client();
        using var client = Make(Credentials.FromFiles(_certificates.AuthorityFile, _certificates.User("ann"), token), server);
        var value = new byte[300_000];
        new Random(7).NextBytes(value);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, value, cancel: Token)).Outcome);
        Assert.Equal(value, (await client.GetAsync(Key, cancel: Token)).Value.ToArray());
        Assert.All(server.Requests, static seen => Assert.Equal("Bearer ann.first", seen.Headers.Authorization));
        Assert.All(
            server.Requests,
            static seen => Assert.Equal((true, "user:ann"), (seen.Security!.IsTls, $"{seen.Security.Identity}")));

        await File.WriteAllTextAsync(token, "ann.second", Token);
        await Eventually.IsTrueAsync(() => client.Options.Credentials!.Token == "ann.second", "the file is read again");
        Assert.Equal(CallOutcome.Ok, (await client.GetAsync(Key, cancel: Token)).Outcome);
        Assert.Equal("Bearer ann.second", server.Requests.Last().Headers.Authorization);
    }

    [Fact]
    public async Task A_token_comes_from_the_connection_string_or_from_a_function_that_may_fail()
    {
        await using var server = await NodeProxy.StartAsync(Clock, _certificates.NodeCredentials());
        _ = _certificates.Client();
        var (text, clock, calls) = ($"{server.Address},ca={_certificates.AuthorityFile}", new ManualClock(), 0);
        using var fixedToken = FlotillaDatabase.Connect(text + ",token=ann.text", clock);
        await fixedToken.GetAsync("k", Token);
        Assert.Equal("Bearer ann.text", server.Requests.Last().Headers.Authorization);

        using var changing = FlotillaDatabase.Connect(
            text, () => ++calls switch { 1 => "ann.first", 2 => throw new TimeoutException(), _ => "ann.last" }, clock);
        await Eventually.IsTrueAsync(() => changing.Client.Options.Credentials!.Token != "ann.first", "the token changes");
        await changing.GetAsync("k", Token);
        Assert.Equal("Bearer ann.last", server.Requests.Last().Headers.Authorization);
        Assert.Throws<CredentialsException>(() => FlotillaDatabase.Connect(text, static () => "ann.secret\r\nX: 1"));
    }

    [Fact]
    public async Task A_blocking_renewal_uses_TLS_and_writes_only_over_its_own_value()
    {
        await using var server = await NodeProxy.StartAsync(Clock, _certificates.NodeCredentials());
        using var client = Make(_certificates.Client("ann"), server);
        var time = TimeSpan.FromMinutes(5);
        await client.PutAsync(Key, Value, cancel: Token);
        Assert.False(client.TryRenew(Key, "another"u8.ToArray(), time, time));
        Assert.True(client.TryRenew(Key, Value, time, time));
        Assert.Equal((2, "user:ann"), (server.Applied.Count, $"{server.Requests.Last().Security!.Identity}"));
    }

    [Fact]
    public async Task Leaders_that_the_client_learns_and_watches_are_reached_with_TLS_too()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 2, shards: 1, Clock, _certificates.NodeCredentials());
        await cluster.LeadAsync(node: 1);
        using var client = Make(_certificates.Client("ann"), cluster[0]);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Equal(["k"], cluster[1].Applied);

        var begun = cluster[0].NextWatchAsync();
        using var watch = FlotillaWatch.Key(client.Options, Key);
        var next = watch.ReadAsync(Token).FirstAsync(Token);
        await begun;
        cluster[1].Set("k", Value);
        var change = await next;
        Assert.Equal(("put", "v"), (change.Kind, change.Record.Value));
        Assert.NotEmpty(change.Cursor);
    }

    [Theory]
    [InlineData(true, "it is not from the CA that is trusted here")]
    [InlineData(false, "does not speak TLS")]
    public async Task Who_can_not_be_trusted_gets_nothing_and_the_reason_comes_at_once(bool hasTls, string reason)
    {
        using var others = new TestCertificates();
        await using var wrong = await NodeProxy.StartAsync(Clock, hasTls ? others.NodeCredentials() : null);
        using var client = Make(_certificates.Client(), wrong);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((CallOutcome.Failed, "tls_failed"), (put.Outcome, put.Error!.Code));
        Assert.Contains(reason, put.Error.Message, StringComparison.Ordinal);
        var ended = await WatchAsync(client.Options);
        Assert.Contains(reason, ended.Message, StringComparison.Ordinal);
        Assert.Equal(TimeSpan.Zero, Clock.Elapsed);
        Assert.Empty(wrong.Requests);

        // Another endpoint may have a good certificate.
        await using var right = await NodeProxy.StartAsync(Clock, _certificates.NodeCredentials());
        using var second = Make(_certificates.Client(), wrong, right);
        Assert.Equal(CallOutcome.Ok, (await second.PutAsync(Key, Value, cancel: Token)).Outcome);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_certificate_that_the_server_does_not_trust_names_nobody(bool isExpired)
    {
        using var others = new TestCertificates();
        var certificate = isExpired ? _certificates.User("ann", days: 0) : others.User("ann");
        await using var server = await NodeProxy.StartAsync(Clock, _certificates.NodeCredentials());
        _ = _certificates.Client();
        using var client = Make(Credentials.FromFiles(_certificates.AuthorityFile, certificate), server);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.All(server.Requests, static seen => Assert.Null(seen.Security!.Identity));
        Assert.NotEmpty(server.Requests);
    }

    [Theory]
    [InlineData(401, "unauthenticated")]
    [InlineData(403, "forbidden")]
    public async Task Who_may_not_do_it_is_told_once_and_nothing_is_sent_again(int status, string code)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Refuse(status, code);
        using var client = Make(credentials: null, server);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((CallOutcome.Failed, code, status), (put.Outcome, put.Error!.Code, put.Error.Status));
        Assert.Single(server.Requests, static seen => seen.Method == "PUT");
        Assert.Equal(CallOutcome.Failed, (await client.GetAsync(Key, cancel: Token)).Outcome);
        var batch = await client.BatchAsync([BatchCommand.Put(Key, Value), BatchCommand.Get(Key)], cancel: Token);
        Assert.All(batch, result => Assert.Equal((CallOutcome.Failed, code), (result.Outcome, result.Error!.Code)));
        var ended = await WatchAsync(client.Options);
        Assert.Equal((CallOutcome.Failed, code), (ended.Outcome, ended.Error.Code));
        Assert.Empty(server.Applied);
    }

    [Theory]
    [InlineData("")]
    [InlineData("ann.secret\r\nX-Injected: 1")]
    public async Task A_file_that_holds_no_token_is_refused_without_showing_it(string content)
    {
        var file = TokenFile;
        await File.WriteAllTextAsync(file, content, Token);
        var refused = Assert.Throws<CredentialsException>(() => Credentials.FromFiles(null, null, file));
        Assert.Contains("should hold a token", refused.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", refused.Message, StringComparison.Ordinal);
    }

    private static async Task<WatchEndedException> WatchAsync(FlotillaClientOptions options)
    {
        using var watch = FlotillaWatch.Key(options, Key);
        await using var changes = watch.ReadAsync(Token).GetAsyncEnumerator(Token);
        return await Assert.ThrowsAsync<WatchEndedException>(async () => await changes.MoveNextAsync());
    }

    private FlotillaClient Make(Credentials? credentials, params NodeProxy[] servers) =>
        Make([.. servers.Select(static server => server.Address)], o => o with { Credentials = credentials, DirectRouting = true });
}

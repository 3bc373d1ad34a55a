using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Commands that retry or wait end at once if the cluster refuses them. The clock skips pauses, and so shows any wait.</summary>
[Trait("Hazard", "103")]
public sealed class Final_refusals
{
    private static readonly Twist.Refuse[] Refusals = [new(401, "unauthenticated"), new(403, "forbidden"), new(403, "tls_required")];

    private readonly string _folder = Terminal.TempDir();

    public static TheoryData<string> Lines { get; } =
    [
        "backup DIR/b", "backup DIR/ --keep 1", "backup DIR/b --ignore-transactions", "restore DIR/sample", "restore DIR/sample --force",
        "load DIR/records.tsv", "scan", "del --prefix a", "watch", "monitor", "status", "doctor cluster", "autoscale", "bench",
        "add-node n4 127.0.0.1:1", "remove-node n4", "add-shard 4", "remove-shard 4", "transfer-leader 1", "snapshot", "mode sync",
        "ring upgrade", "upgrade finish", "renew-versions", "recover --shard 1 --yes", "quota set a 1GiB", "user token ann", "sizes",
    ];

    [Theory, MemberData(nameof(Lines))]
    public async Task A_command_whose_every_request_is_refused_ends_at_once(string line)
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Status = new StatusDocument("n1", false, "1", [], [], 0);
        foreach (var refusal in Refusals)
        {
            server.Script = _ => refusal;
            IsRefused(await RunAsync(line, server.Env), $"scripted {refusal.Code}");
        }

        Assert.Equal(TimeSpan.Zero, server.Clock.Elapsed);
    }

    [Theory, Slow, MemberData(nameof(Lines))]
    public async Task A_command_that_rejects_the_certificate_of_the_cluster_ends_at_once(string line)
    {
        using TestCertificates ours = new(), theirs = new();
        _ = ours.Client();
        await using var server = await NodeProxy.StartAsync(tls: theirs.NodeCredentials());
        IsRefused(await RunAsync($"{line} --ca {ours.AuthorityFile}", server.Env), "is not from the CA that is trusted here");
        Assert.Equal(TimeSpan.Zero, server.Clock.Elapsed);
    }

    [Theory]
    [InlineData("backup DIR/b", "POST")]
    [InlineData("backup DIR/b", "GET")]
    [InlineData("backup DIR/ --incremental", "GET")]
    [InlineData("backup DIR/b --ignore-transactions", "GET")]
    public async Task A_backup_ends_at_the_first_step_that_is_refused_and_leaves_no_file(string line, string method)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = seen => seen.Path == "/backup" && seen.Method == method ? Refusals[1] : null;
        IsRefused(await Terminal.RunAsync(Words(line), server.Env), "failed: scripted forbidden (forbidden)");
        Assert.Single(server.Requests, seen => seen.Path == "/backup" && seen.Method == method);
        Assert.Empty(Directory.GetFiles(_folder));
    }

    [Theory]
    [InlineData("bench --keys 100")]
    [InlineData("bench --no-fill --duration 1h")]
    public async Task A_benchmark_without_the_permission_to_write_ends_at_once(string line)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = static seen => seen.Method == "GET" ? null : Refusals[1];
        var result = await Terminal.RunAsync(Words(line), server.Env.With(new WorkClock()));
        IsRefused(result, "failed: scripted forbidden (forbidden)");
        Assert.Equal("", result.Out);
    }

    [Fact]
    public async Task A_monitor_ends_when_its_token_does()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Status = new StatusDocument("n1", false, "1", [], [], 0);
        server.Script = _ => server.Requests.Count > 2 ? Refusals[0] : null;
        IsRefused(await Terminal.RunAsync(["monitor"], server.Env), "(unauthenticated). Authenticate with --token-file or --cert.");
        Assert.Equal(3, server.Requests.Count);
    }

    [Fact]
    public async Task A_write_in_doubt_is_not_repeated_after_a_refusal_and_stays_unknown()
    {
        await using var server = await NodeProxy.StartAsync();
        int Puts() => server.Requests.Count(static seen => seen.Method == "PUT");
        server.Script = seen => seen.Method != "PUT" ? null : Puts() == 1 ? new Twist.Break(Apply: true) : Refusals[0];
        var result = await Terminal.RunAsync(["put", "a", "1"], server.Env);
        Assert.Contains("a later retry was answered with 401", result.Err, StringComparison.Ordinal);
        Assert.Equal((6, 2), (result.Exit, Puts()));
    }

    [Fact]
    public async Task A_rejected_certificate_is_final_at_once_if_nothing_listens_at_the_other_endpoints()
    {
        using TestCertificates ours = new(), theirs = new();
        _ = ours.Client();
        await using var server = await NodeProxy.StartAsync(tls: theirs.NodeCredentials());
        var line = $"get a --ca {ours.AuthorityFile} --endpoint {server.Address},{Loopback.Closed}";
        IsRefused(await Terminal.RunAsync(Words(line), server.Env), "(tls_failed)");
        Assert.Equal(TimeSpan.Zero, server.Clock.Elapsed);
    }

    [Fact]
    public async Task Kvclient_does_not_take_a_rejected_certificate_for_an_outage()
    {
        using TestCertificates ours = new(), theirs = new();
        _ = ours.Client();
        await using var server = await NodeProxy.StartAsync(tls: theirs.NodeCredentials());
        IsRefused(await Terminal.RunAsync("kvclient", "--command", "get", "--server", $"{server.Address}", "--ca", ours.AuthorityFile),
            "(tls_failed)");
    }

    [Fact]
    public async Task An_object_store_with_a_rejected_certificate_is_asked_once()
    {
        using var theirs = new TestCertificates();
        await using var store = await NodeProxy.StartAsync(tls: theirs.NodeCredentials());
        Output.WholeFile.Write($"{_folder}/secret", "sesame", isSecret: true);
        var line = $"backup --list s3://b/ --s3-endpoint https://{store.Address} --s3-access-key a --s3-secret-key-file DIR/secret";
        IsRefused(await Terminal.RunAsync(Words(line), store.Env), "certificate");
        Assert.Equal(TimeSpan.Zero, store.Clock.Elapsed);
    }

    private static void IsRefused(CliResult result, string reason)
    {
        var said = result.Out + result.Err;
        Assert.Contains(reason, said, StringComparison.Ordinal);
        Assert.DoesNotMatch("(?i)unavailable|try again|trying again|start its nodes", said);
        Assert.Equal(1, result.Exit);
    }

    private string[] Words(string line) => Terminal.Words(line.Replace("DIR", _folder, StringComparison.Ordinal));

    private async Task<CliResult> RunAsync(string line, Env env)
    {
        await File.WriteAllTextAsync($"{_folder}/records.tsv", "a\t1\nb\t2\n", TestContext.Current.CancellationToken);
        if (line.Contains("sample", StringComparison.Ordinal))
        {
            File.Copy(Backups.Samples.Write(1000, [Backups.Samples.Put("a", "1")]), $"{_folder}/sample", overwrite: true);
        }

        return await Terminal.RunAsync(Words(line), env);
    }
}

using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Settings that are valid one by one, but can never work or have no effect.</summary>
public sealed class Hopeless_settings : IDisposable
{
    private readonly string _data = Terminal.TempDir();

    private string[] Node => ["node", "--node-id", "A", "--http", "127.0.0.1:8001", "--rpc", "127.0.0.1:50051", "--data-dir", _data];

    public void Dispose() => Directory.Delete(_data, recursive: true);

    [Fact]
    public async Task Permissions_without_certificates_begin_no_cluster_and_are_a_warning_where_there_may_be_tokens()
    {
        Directory.CreateDirectory(Path.Combine(_data, "lost+found"));
        var refused = await Terminal.RunAsync([.. Node, "--auth", "on"]);
        Assert.Equal((ExitCode.Usage, null), (refused.Exit, refused.Node));
        Assert.Contains("--auth on needs certificates", refused.Err, StringComparison.Ordinal);

        const string Warning = "without certificates, users can authenticate only";
        await WarnsAsync(Warning, [.. Node, "--auth", "log"]);
        await WarnsAsync(Warning, [.. Node, "--auth", "on", "--join", "wait"]);
        await WarnsAsync(Warning, "router", "--nodes", "127.0.0.1:8001", "--auth", "on");
        await File.WriteAllTextAsync(Path.Combine(_data, "identity.json"), "", TestContext.Current.CancellationToken);
        await WarnsAsync(Warning, [.. Node, "--auth", "on"]);
    }

    [Theory]
    [InlineData("--audit-log", "audit.log")]
    [InlineData("--rights-max-age", "10s")]
    public Task A_flag_that_needs_permissions_to_be_checked_is_not_ignored_in_silence(string flag, string value) =>
        WarnsAsync($"{flag} has no effect without --auth log or --auth on", [.. Node, flag, value]);

    [Fact, Slow]
    public async Task A_certificate_of_somebody_else_is_named_at_the_start()
    {
        using var certificates = new TestCertificates();
        await WarnsAsync("the certificate in --certs names node:B", [.. Node, "--certs", certificates.Node("node:B")]);
        await WarnsAsync(
            "the certificate in --certs names user:ann", "router", "--nodes", "127.0.0.1:8001", "--certs", certificates.Node("user:ann"));
        Assert.Equal("", (await Terminal.RunAsync([.. Node, "--certs", certificates.Node("node:A")])).Err);
    }

    [Fact]
    public async Task A_router_does_not_look_for_the_cluster_at_itself() =>
        Assert.Equal(ExitCode.Usage, (await Terminal.RunAsync("router", "--nodes", "127.0.0.1:3000")).Exit);

    [Theory]
    [InlineData(ExitCode.Failed, "put", "a", "b", "--timeout", "2m", "--endpoint")]
    [InlineData(ExitCode.Failed, "status", "--timeout", "2m", "--endpoint")]
    [InlineData(ExitCode.Unavailable, "kvclient", "--command=set", "--server")]
    public async Task A_port_for_Redis_clients_is_named_as_such(int exit, params string[] command)
    {
        using var redis = ForeignServer.Redis();
        var result = await Terminal.RunAsync([.. command, redis.Address.ToString()]);
        Assert.Contains("speaks the protocol of Redis", result.Err, StringComparison.Ordinal);
        Assert.Equal(exit, result.Exit);
    }

    private static async Task WarnsAsync(string warning, params string[] command)
    {
        var result = await Terminal.RunAsync(command);
        Assert.StartsWith("flotilla: warning: " + warning, result.Err, StringComparison.Ordinal);
        Assert.Equal(ExitCode.Done, result.Exit);
    }
}

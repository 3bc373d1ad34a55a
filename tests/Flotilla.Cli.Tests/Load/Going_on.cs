using System.Security.Cryptography;
using System.Text;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Load;

/// <summary>An interrupted load continues only with the same input, in the same cluster.</summary>
public sealed class Going_on
{
    private const int Lines = 2_000;
    private const int Done = 1_200;
    private readonly string _file = Path.Combine(Terminal.TempDir(), "a.tsv");

    private string Progress => _file + ".flotilla-progress";

    [Theory, Slow]
    [InlineData("key0001100\tvalue", "key0001100\tv")]
    [InlineData("\nkey0001100\t", "")]
    [InlineData("key0000000\t", "key\t")]
    public async Task A_file_that_has_changed_before_that_place_is_refused(string before, string after)
    {
        await using var server = await NodeProxy.StartAsync();
        await InterruptAsync(server);
        await File.WriteAllTextAsync(_file, Text().Replace(before, after, StringComparison.Ordinal), TestContext.Current.CancellationToken);
        var result = await LoadAsync(server);
        Assert.Equal(1, result.Exit);
        Assert.Contains("has changed since ", result.Err, StringComparison.Ordinal);
        File.Delete(Progress);
        Assert.Equal(0, (await LoadAsync(server)).Exit);
    }

    [Fact]
    public async Task Behind_that_place_a_file_may_be_repaired()
    {
        await using var server = await NodeProxy.StartAsync();
        await InterruptAsync(server);
        var repaired = Text().Replace($"value {Done:d210}\n", "repaired\n", StringComparison.Ordinal);
        await File.WriteAllTextAsync(_file, repaired, TestContext.Current.CancellationToken);
        var result = await LoadAsync(server);
        Assert.Contains($"resuming after line {Done} ", result.Err, StringComparison.Ordinal);
        Assert.Equal((0, Lines, "repaired"), (result.Exit, server.Count, server.Get($"key{Done:d7}")));
    }

    [Fact]
    public async Task Standard_input_that_differs_is_refused_too()
    {
        await using var server = await NodeProxy.StartAsync();
        string[] arguments = ["load", "-", "--progress-file", Progress, "--clients", "1"];
        Refuse(server);
        Assert.Equal(1, (await Terminal.RunAsync(arguments, server.Env, Text())).Exit);
        server.Script = static _ => null;
        var result = await Terminal.RunAsync(arguments, server.Env, "one more\tline\n" + Text());
        Assert.Equal(1, result.Exit);
        Assert.Contains("has changed since", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Another_cluster_has_nothing_of_it()
    {
        await using var server = await NodeProxy.StartAsync();
        await using var other = await NodeProxy.StartAsync(shards: 2);
        await InterruptAsync(server);
        var result = await LoadAsync(other);
        Assert.Equal((1, 0), (result.Exit, other.Count));
        var said = $"belongs to a load into another cluster ({server.ClusterId}), and this is {other.ClusterId}. Remove ";
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
        Assert.Equal((0, Lines), ((await LoadAsync(server)).Exit, server.Count));
    }

    [Fact]
    public async Task What_an_earlier_release_remembers_is_gone_on_with()
    {
        await using var server = await NodeProxy.StartAsync();
        await File.WriteAllTextAsync(_file, Text(), TestContext.Current.CancellationToken);
        var done = Encoding.UTF8.GetBytes(Text()[..Text().IndexOf($"key{Done:d7}", StringComparison.Ordinal)]);
        var fingerprint = Convert.ToHexString(SHA256.HashData(done.AsSpan(0, 64 << 10)));
        var old = $"{{\"offset\":{done.Length},\"line\":{Done},\"records\":{Done},\"fingerprint\":\"{fingerprint}\",\"format\":\"tsv\"}}";
        await File.WriteAllTextAsync(Progress, old, TestContext.Current.CancellationToken);
        Assert.Equal((0, Lines - Done), ((await LoadAsync(server)).Exit, server.Count));
        var other = old.Replace(fingerprint, "00", StringComparison.Ordinal);
        await File.WriteAllTextAsync(Progress, other, TestContext.Current.CancellationToken);
        Assert.Contains("has changed since", (await LoadAsync(server)).Err, StringComparison.Ordinal);
        await File.WriteAllTextAsync(Progress, "nonsense", TestContext.Current.CancellationToken);
        Assert.Contains("is not a progress file", (await LoadAsync(server)).Err, StringComparison.Ordinal);
    }

    // Long lines: the changes lie far behind the 64 KiB that an earlier release compared.
    private static string Text() => string.Concat(Enumerable.Range(0, Lines).Select(static i => $"key{i:d7}\tvalue {i:d210}\n"));

    // One record is refused, so the load stops at a known place, with all earlier records stored.
    private static void Refuse(NodeProxy server) =>
        server.Script = static seen => seen.Key == $"key{Done:d7}" ? new Twist.Refuse(400, "bad_request") : null;

    private async Task InterruptAsync(NodeProxy server)
    {
        await File.WriteAllTextAsync(_file, Text(), TestContext.Current.CancellationToken);
        Refuse(server);
        Assert.Equal(1, (await LoadAsync(server)).Exit);
        Assert.True(File.Exists(Progress));
        server.Script = static _ => null;
    }

    private Task<CliResult> LoadAsync(NodeProxy server) => Terminal.RunAsync(["load", _file, "--clients", "1"], server.Env);
}

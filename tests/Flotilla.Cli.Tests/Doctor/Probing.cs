using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Machines.Linux;
using Flotilla.Node.Access;

namespace Flotilla.Cli.Tests.Doctor;

/// <summary><c>doctor</c> with real files and ports, and simulated nodes.</summary>
public sealed class Probing
{
    private readonly string _folder = Terminal.TempDir();

    [Fact]
    public async Task Before_the_first_start_it_finds_a_taken_port_and_a_misspelt_variable_and_leaves_nothing_behind()
    {
        Needs.Linux();
        using var other = new TcpListener(IPAddress.Loopback, 0);
        other.Start();
        var file = Write("env", $"""
            # A comment.
            FLOTILLA_NODE_ID="n1"
            FLOTILLA_HTTP={other.LocalEndpoint}
            FLOTILLA_RPC=127.0.0.1:\
            0
            FLOTILLA_DATA_DIR={_folder}/new/data
            FLOTILLA_SHARSD=2
            """);
        var result = await Terminal.RunAsync("doctor", "--env-file", file);
        Assert.Equal(1, result.Exit);
        Assert.Matches("(?s)bad +settings .*FLOTILLA_SHARSD.*A sync in .*bad +ports .*another process.*unchecked +status", result.Out);
        Assert.Equal([file], Directory.GetFileSystemEntries(_folder));
    }

    [Fact]
    public async Task A_line_that_systemd_would_skip_is_refused_without_its_value()
    {
        Needs.Linux();
        var result = await Terminal.RunAsync("doctor", "machine", "--env-file", Write("env", "\nexport TOKEN=secret"));
        Assert.Equal(2, result.Exit);
        Assert.Contains("line 2", result.Err, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_backup_ends_the_warning_and_shows_in_the_status()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 1, shards: 1);
        await cluster.WithinAsync(2, static nodes => nodes[0].Gateway.Status.LastBackup is not null, "the node knows of no backup");
        var before = await Terminal.RunAsync(["doctor", "cluster"], cluster.Env);
        Assert.NotEqual(0, before.Exit);
        Assert.Matches("warning +backup", before.Out);

        var file = Path.Combine(_folder, "backup");
        Assert.Equal(0, (await Terminal.RunAsync(["backup", file], cluster.Env)).Exit);
        var after = await Terminal.RunAsync(["doctor", "cluster", "--json"], cluster.Env);
        Assert.NotNull(JsonNode.Parse(after.Out)!["cluster"]);
        Assert.Matches("\"backup\",\"level\":\"ok\".*free on n1.*n1 uses", after.Out);
        Assert.Matches($"#last backup.*\n.*\t0\t{new FileInfo(file).Length}\n", (await Terminal.RunAsync(["status"], cluster.Env)).Out);
    }

    [Fact]
    public async Task The_record_of_a_backup_puts_no_user_into_the_next_one()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 1, shards: 1);
        await cluster.WithinAsync(2, static nodes => nodes[0].Access.State.IsKnown, "the node knows its users");
        var file = Path.Combine(_folder, "backup");
        var timeout = TimeSpan.FromMinutes(1);
        var recorded = await cluster.Nodes.RunAsync(nodes => new UserChanges(nodes[0].Access).RecordBackupAsync(7, timeout));
        Assert.Equal(Wire.Peers.ChangeCode.Done, recorded.Code);
        Assert.DoesNotContain("admin:", await UsersInBackupAsync(), StringComparison.Ordinal);

        _ = await cluster.Nodes.RunAsync(nodes => new UserChanges(nodes[0].Access).AddTokenAsync("admin", life: null, timeout));
        Assert.Contains("admin:", await UsersInBackupAsync(), StringComparison.Ordinal);

        async Task<string> UsersInBackupAsync()
        {
            Assert.Equal(0, (await Terminal.RunAsync(["backup", file], cluster.Env)).Exit);
            return (await Terminal.RunAsync(["backup", "--verify", file], cluster.Env)).Err;
        }
    }

    [Theory]
    [InlineData("0::/a/b", "a/memory.max", "1000", 1000)]
    [InlineData("0::/a/b", "a/b/memory.max", "max", 2048)]
    [InlineData("0::/a/b", "a/b/memory.high", "1000", 1000)]
    [InlineData("0::/a/b", "a/memory.high", "max", 2048)]
    [InlineData("4:memory:/a", "memory/memory.limit_in_bytes", "1000", 1000)]
    [InlineData("4:memory:/a", "memory/a/memory.limit_in_bytes", "9223372036854771712", 2048)]
    public void The_memory_is_the_least_of_the_machine_and_all_groups_above_a_process(string group, string file, string limit, long bytes)
    {
        Write("proc/meminfo", "MemTotal:    2 kB\nMemFree:    1 kB");
        Write("proc/7/cgroup", group);
        Write($"sys/fs/cgroup/{file}", limit);
        Assert.Equal(bytes, new ProcessView(7, _folder).MemoryBytes);
    }

    private string Write(string name, string text)
    {
        var path = Path.Combine(_folder, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, text);
        return path;
    }
}

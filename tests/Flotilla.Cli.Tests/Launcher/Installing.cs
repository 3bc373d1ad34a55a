using System.Diagnostics;
using System.Runtime.Versioning;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Launcher;

/// <summary>The settings that <c>deploy/install.sh</c> writes, with a fake <c>ssh</c>, <c>scp</c> and <c>curl</c>.</summary>
[UnsupportedOSPlatform("windows")]
public sealed class Installing
{
    private readonly string _root = Terminal.TempDir();

    public Installing()
    {
        Needs.Linux();
        foreach (var script in new[] { "deploy/install.sh", "deploy/settings.sh" })
        {
            Write(script, File.ReadAllText(Path.Combine(WorkTree.Root, script)));
        }

        Write("certs/n1/node.key", "");
        Write("artifacts/release/flotilla_1_amd64.deb", "");
        Write("bin/scp", "#!/bin/sh\n");
        Write("bin/curl", "#!/bin/sh\n");
        Write("bin/ssh", """
            #!/bin/sh
            case $2 in
                dpkg) echo amd64 ;;
                'cat /etc/flotilla.env'*) cat installed 2> /dev/null || true ;;
                'cat > /etc/flotilla.env') cat > installed ;;
                'systemctl is-active'*) exit 1 ;;
            esac
            """);
    }

    [Theory]
    [InlineData("FLOTILLA_RESP_SENTINEL_NAME=mymaster", "FLOTILLA_RESP_SENTINEL_NAME=mymaster")]
    [InlineData("SOME_ADDRESS=ADDRESS:1,ADDRESS:2", "SOME_ADDRESS=10.0.0.1:1,10.0.0.1:2")]
    [InlineData("A=/data/NAME/flotilla_NAME-nodeNAME.ADDRESS", "A=/data/n1/flotilla_n1-noden1.10.0.0.1")]
    [InlineData("A=TOURNAMENT,CLUSTER_NAME,NAMESPACE,ADDRESSES", "A=TOURNAMENT,CLUSTER_NAME,NAMESPACE,ADDRESSES")]
    [InlineData("A=first,\\\nNAME=ADDRESS\nNAME=x", "A=first,\\\nn1=10.0.0.1\nNAME=x")]
    [InlineData("FLOTILLA_DATA_DIR=/mnt/SSD_NAME", "FLOTILLA_DATA_DIR=/mnt/SSD_NAME")]
    public async Task Only_whole_placeholders_in_values_are_replaced(string template, string expected)
    {
        Write("deploy/flotilla.env", $"# NAME\n{template}\n");
        await RunAsync("deploy/install.sh", "n1", "10.0.0.1");
        Assert.Equal($"# NAME\n{expected}\nFLOTILLA_ZONE=main\n", Installed());
    }

    [Fact]
    public async Task Name_and_address_are_taken_literally()
    {
        Write("deploy/flotilla.env", "A=NAME ADDRESS\n");
        Assert.Equal("A=ADDRESS-1 a&b/c\\1\\n;NAME\n", await RunAsync("deploy/settings.sh", "ADDRESS-1", "a&b/c\\1\\n;NAME"));
    }

    [Fact]
    public async Task A_joining_node_loses_only_the_settings_of_the_initial_cluster()
    {
        Write("deploy/flotilla.env", "FLOTILLA_INITIAL_CLUSTER=x\nFLOTILLA_INITIAL_CLUSTER_TOKEN=y\nA=INITIAL_CLUSTER\n");
        await RunAsync("deploy/install.sh", "n1", "10.0.0.1", "10.0.0.2:8051");
        Assert.Equal("A=INITIAL_CLUSTER\nFLOTILLA_JOIN=10.0.0.2:8051\nFLOTILLA_ZONE=main\n", Installed());
    }

    [Fact]
    public async Task A_node_keeps_the_data_directory_that_release_1_10_made_of_the_same_settings()
    {
        Write("deploy/flotilla.env", "FLOTILLA_NODE_ID=NAME\nFLOTILLA_DATA_DIR=/mnt/SSD_NAME\n");
        Write("installed", "FLOTILLA_NODE_ID=n1\nFLOTILLA_DATA_DIR=/mnt/SSD_n1\n");
        await RunAsync("deploy/install.sh", "n1", "10.0.0.1");
        Assert.Equal("FLOTILLA_NODE_ID=n1\nFLOTILLA_DATA_DIR=/mnt/SSD_n1\n", Installed());
    }

    private string Installed() => File.ReadAllText(Path.Combine(_root, "installed"));

    private async Task<string> RunAsync(params string[] arguments)
    {
        var start = new ProcessStartInfo("bash", arguments)
        {
            WorkingDirectory = _root,
            RedirectStandardOutput = true,
            UseShellExecute = false,
        };
        start.Environment["PATH"] = $"{Path.Combine(_root, "bin")}:{start.Environment["PATH"]}";
        start.Environment.Remove("ZONE");
        using var script = Process.Start(start)!;
        var output = await script.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        await script.WaitForExitAsync(TestContext.Current.CancellationToken);
        Assert.Equal(0, script.ExitCode);
        return output;
    }

    private void Write(string name, string text)
    {
        var path = Path.Combine(_root, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, text);
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }
}

using System.Diagnostics;
using Flotilla.Cli.Dev;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Real;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>What Linux can check of the code for Windows and macOS. tests/release/wine.sh runs more of it.</summary>
public sealed class Other_systems
{
    [Theory]
    [InlineData("portable", 0, "")]
    [InlineData("kqueue", 2, "flotilla: FLOTILLA_POLLER: 'kqueue' is neither epoll nor portable")]
    public async Task A_node_knows_the_variable_of_the_poller(string value, int exit, string said)
    {
        var run = await Terminal.RunAsync(
            ["node", "--node-id", "n1", "--http", "127.0.0.1:8001", "--rpc", "127.0.0.1:50051", "--data-dir", Terminal.TempDir()],
            new Env { [Pollers.Variable] = value });
        Assert.Equal((exit, said), (run.Exit, run.Err.Trim()));
    }

    [Fact]
    public void A_child_process_inherits_the_poller_but_no_flags()
    {
        var start = new ProcessStartInfo { UseShellExecute = false };
        start.Environment.Clear();
        start.Environment[Pollers.Variable] = "portable";
        start.Environment["FLOTILLA_SHARDS"] = "9";
        Processes.ForgetSettings(start);
        Assert.Equal([Pollers.Variable], start.Environment.Keys);
    }

    [Theory]
    [InlineData(@".\data\n1", @".\data\n1")]
    [InlineData(@".\Ann's data", "\".\\Ann's data\"")]
    [InlineData("", "\"\"")]
    [InlineData("$a\"\n", "\"$([char]36)a$([char]34)$([char]10)\"")]
    public void A_word_is_quoted_for_PowerShell(string word, string quoted) => Assert.Equal(quoted, ShellLine.WindowsWord(word));

    [Theory]
    [InlineData(0x80070070, true)]
    [InlineData(0x80070027, true)]
    [InlineData(0x80070017, false)]
    public void A_full_disk_of_Windows_is_no_broken_disk(uint code, bool isFull) =>
        Assert.Equal(isFull, NoSpace.IsLackOfSpace(new IOException("", unchecked((int)code))));
}

using System.Diagnostics;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Commands on a disk that reports an error only at a sync, or at close. strace injects the errors into real processes.</summary>
[Trait("Hazard", "104")]
public sealed class Failed_syncs
{
    private readonly string _folder = Terminal.TempDir();

    [Theory, Slow]
    [InlineData("fdatasync:error=ENOSPC")]
    [InlineData("fdatasync:error=EROFS")]
    [InlineData("fsync:error=EIO")]
    public async Task A_backup_that_the_disk_has_not_taken_deletes_no_older_one_and_is_not_recorded(string fault)
    {
        await using var server = await StartWithBackupAsync($"{_folder}/");
        var before = Contents();
        var (exit, err) = await RunAsync(server, $"-e inject={fault}", "backup ./ --keep 1");
        Assert.Contains("the backup could not be written to disk", err, StringComparison.Ordinal);
        Assert.Equal(1, exit);
        Assert.Equal(before, Contents());
        Assert.Single(server.Requests, static seen => seen.Target.Contains("bytes=", StringComparison.Ordinal));
    }

    [Theory, Slow]
    [InlineData("-e inject=fsync:error=EIO")]
    [InlineData("-P \"$PWD/one.partial\" -e inject=close:error=EDQUOT")]
    public async Task A_backup_that_the_disk_has_not_taken_replaces_no_file(string fault)
    {
        await using var server = await StartWithBackupAsync($"{_folder}/one");
        var before = Contents();
        var (exit, err) = await RunAsync(server, fault, "backup one");
        Assert.Contains("the backup could not be written to disk", err, StringComparison.Ordinal);
        Assert.Equal(1, exit);
        Assert.Equal(before, Contents());
    }

    [Theory]
    [InlineData("one")]
    [InlineData("two")]
    public async Task A_backup_gives_its_name_back_if_the_sync_after_the_rename_fails(string name)
    {
        Needs.Linux();
        var stop = TestContext.Current.CancellationToken;
        await File.WriteAllTextAsync($"{_folder}/one", "an older backup", stop);
        var before = Contents();
        var syncs = 0;
        bool FailSecondSync(string folder) => ++syncs < 2 ? true : throw new IOException($"{folder}: EIO");
        await using (var upload = new FileUpload($"{_folder}/{name}") { SyncFolder = FailSecondSync })
        {
            await upload.WriteAsync(new byte[100], stop);
            await Assert.ThrowsAsync<StoreException>(() => upload.CompleteAsync(stop));
        }

        Assert.Equal(before, Contents());
    }

    [Fact, Slow]
    public async Task A_file_system_without_syncs_takes_a_backup_with_a_warning()
    {
        await using var server = await NodeProxy.StartAsync();
        var (exit, err) = await RunAsync(server, "-e inject=fsync,fdatasync:error=EINVAL", "backup one");
        Assert.Contains("does not support syncs", err, StringComparison.Ordinal);
        Assert.Equal(0, exit);
        Assert.Equal(0, (await Terminal.RunAsync("backup", "--verify", $"{_folder}/one")).Exit);
    }

    [Theory, Slow]
    [InlineData("backup - > out", 1)]
    [InlineData("scan --output json > out", 1)]
    [InlineData("backup - | cat > out", 0)]
    public async Task Standard_output_is_synced_if_it_is_a_file(string line, int expected)
    {
        await using var server = await NodeProxy.StartAsync();
        var (exit, err) = await RunAsync(server, "-e inject=fdatasync:error=EIO", line);
        Assert.Equal((expected, expected == 1), (exit, err.Contains("fdatasync of standard output failed", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task A_key_is_not_replaced_if_its_certificate_can_not_be_synced()
    {
        Assert.Equal(0, (await Terminal.RunAsync("cert", "ca", "--certs", _folder)).Exit);
        Assert.Equal(0, (await Terminal.RunAsync("cert", "user", "ann", "--certs", _folder)).Exit);
        var before = Contents();
        await using var server = await NodeProxy.StartAsync();
        var (exit, err) = await RunAsync(server, "-e inject=fdatasync:error=EIO:when=2", "cert user ann --certs .");
        Assert.Contains("ann.crt failed", err, StringComparison.Ordinal);
        Assert.Equal(1, exit);
        Assert.Equal(before, Contents());
    }

    private static async Task<NodeProxy> StartWithBackupAsync(string place)
    {
        var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await Terminal.RunAsync(["backup", place], server.Env)).Exit);
        server.Set("newer", [1]);
        return server;
    }

    private string[] Contents() => [.. Directory.GetFiles(_folder).Order(StringComparer.Ordinal)
        .Select(static file => $"{file} {Convert.ToHexString(File.ReadAllBytes(file))}")];

    private async Task<(int Exit, string Err)> RunAsync(NodeProxy server, string fault, string line)
    {
        Needs.Strace();
        var strace = $"strace -fq --seccomp-bpf -o /dev/null -e trace=fsync,fdatasync,close {fault}";
        var start = new ProcessStartInfo("bash", ["-o", "pipefail", "-c", $"{strace} dotnet {ShellLine.Word(WorkTree.Program)} {line}"])
        {
            RedirectStandardError = true,
            UseShellExecute = false,
            WorkingDirectory = _folder,
        };
        start.Environment["FLOTILLA_ENDPOINT"] = server.Url;
        start.Environment["FLOTILLA_TIMEOUT"] = "2m";
        using var process = Process.Start(start)!;
        var err = await process.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken);
        await process.WaitForExitAsync(TestContext.Current.CancellationToken);
        return (process.ExitCode, err);
    }
}

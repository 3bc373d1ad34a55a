using System.Diagnostics;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Which files a backup may replace.</summary>
public sealed class Destinations
{
    [Fact]
    public void What_is_no_regular_file_is_refused_and_stays()
    {
        Needs.Linux();
        var folder = Terminal.TempDir();
        var pipe = Path.Combine(folder, "pipe");
        MakePipe(pipe);
        Refuses(pipe, "is not a regular file");
        var link = Path.Combine(folder, "link");
        File.CreateSymbolicLink(link, pipe);
        Refuses(link, "is not a regular file");

        // The kind of the file is checked before its folder, so this is safe even if the test may write to /dev.
        Refuses("/dev/full", "is not a regular file");
        Refuses(folder, "is a directory");
        Assert.Equal(["link", "pipe"], Directory.GetFileSystemEntries(folder).Select(Path.GetFileName).Order(StringComparer.Ordinal));
        Assert.Equal(pipe, new FileInfo(link).LinkTarget);
    }

    [Fact]
    public async Task A_missing_folder_and_a_name_that_is_taken_are_told_in_words()
    {
        Needs.Linux();
        var folder = Terminal.TempDir();
        Refuses(Path.Combine(folder, "none", "b"), $"there is no folder {folder}/none: make it first");
        var circle = Path.Combine(folder, "circle");
        File.CreateSymbolicLink(circle, circle);
        Refuses(circle, "does not exist");
        var file = Path.Combine(folder, "b");
        await using (new FileUpload(file))
        {
            Refuses(file, "is being written by another backup");
        }

        File.CreateSymbolicLink(file + ".partial", "/dev/null");
        Refuses(file, "b.partial is needed");
    }

    [Fact]
    public async Task The_file_that_a_symbolic_link_leads_to_is_written_and_the_link_stays()
    {
        Needs.Linux();
        var folder = Terminal.TempDir();
        var elsewhere = Terminal.TempDir();
        foreach (var isThere in new[] { true, false })
        {
            var target = Path.Combine(elsewhere, $"target-{isThere}");
            var link = Path.Combine(folder, $"link-{isThere}");
            if (isThere)
            {
                File.WriteAllText(target, "an older one");
            }

            File.CreateSymbolicLink(link, target);
            await using (var backup = new FileUpload(link))
            {
                await backup.WriteAsync(BackupFormat.Magic.ToArray(), TestContext.Current.CancellationToken);
                await backup.CompleteAsync(TestContext.Current.CancellationToken);
            }

            Assert.Equal(target, new FileInfo(link).LinkTarget);
            Assert.True(File.ReadAllBytes(target).AsSpan().StartsWith(BackupFormat.Magic));
        }
    }

    [Fact]
    public async Task A_backup_that_is_not_completed_leaves_nothing_and_keeps_the_older_one()
    {
        var path = Samples.Write(1000, [Samples.Put("a", "1")]);
        await using (var file = new FileUpload(path))
        {
            await file.WriteAsync(new byte[100], TestContext.Current.CancellationToken);
        }

        Assert.Equal([path], Directory.GetFiles(Path.GetDirectoryName(path)!));
        Assert.Equal("1", (await Samples.ReadAsync(path)).Records["a"].Value);
    }

    [Fact]
    public async Task A_backup_that_fails_its_check_leaves_nothing_and_keeps_the_older_one()
    {
        var path = Samples.Write(1000, [Samples.Put("a", "1")]);
        var stop = TestContext.Current.CancellationToken;
        using var store = new FolderStore("");
        await using (var file = await store.CreateCheckedAsync(path, 0, static read => throw new StoreException($"{read.Bytes}"), stop))
        {
            await file.WriteAsync(new byte[100], stop);
            Assert.Equal("100", (await Assert.ThrowsAsync<StoreException>(() => file.CompleteAsync(stop))).Message);
        }

        Assert.Equal([path], Directory.GetFiles(Path.GetDirectoryName(path)!));
        Assert.Equal("1", (await Samples.ReadAsync(path)).Records["a"].Value);
    }

    [Theory]
    [InlineData("backup b --incremental", "--incremental needs a folder")]
    [InlineData("backup - --keep 2", "--keep needs a folder")]
    [InlineData("backup b --list", "--list needs a folder")]
    [InlineData("backup b/ --keep 0", "--keep")]
    [InlineData("backup b/ --full-every 2", "needs --incremental")]
    [InlineData("backup b/ --verify --keep 1", "leave out --keep")]
    [InlineData("backup - --output json", "leave out --output json")]
    [InlineData("backup gs://bucket/b", "expected a file")]
    [InlineData("backup s3://bucket", "expected s3://BUCKET/FILE")]
    [InlineData("backup s3://bucket/../b", "expected s3://BUCKET/FILE")]
    [InlineData("backup s3://bucket/b", "--s3-endpoint is needed")]
    [InlineData("backup s3://bucket/b --s3-endpoint 127.0.0.1:1", "expected https://HOST")]
    [InlineData("backup s3://bucket/b --s3-endpoint http://127.0.0.1:1", "--s3-access-key is needed")]
    [InlineData("backup s3://bucket/b --s3-endpoint http://127.0.0.1:1 --s3-access-key a --s3-secret-key-file /dev/zero", "only line")]
    [InlineData("backup bucket/b --s3-region north", "needs a location like s3://")]
    [InlineData("backup s3://bucket/b --s3-endpoint http://127.0.0.1:1 --s3-addressing virtual", "needs a host's name")]
    [InlineData("backup s3://bucket/b --s3-endpoint http://127.0.0.1:1 --s3-kms-key k", "needs --s3-encryption aws:kms")]
    [InlineData("backup bucket/b --s3-encryption AES256", "needs a location like s3://")]
    [InlineData("restore - --users", "add --yes")]
    [InlineData("restore b --only-users --prefix a", "restores no records")]
    public async Task A_place_and_flags_that_do_not_fit_are_refused_before_any_request(string line, string why)
    {
        if (line.Contains("/dev/", StringComparison.Ordinal))
        {
            Needs.Linux();
        }

        await using var server = await NodeProxy.StartAsync();
        var refused = await Terminal.RunAsync(line.Split(' '), server.Env);
        Assert.Contains(why, refused.Err, StringComparison.Ordinal);
        Assert.Equal(2, refused.Exit);
        Assert.Empty(server.Requests);
    }

    private static void Refuses(string path, string why)
    {
        var refused = Assert.Throws<IOException>(() => new FileUpload(path));
        Assert.Contains(why, refused.Message, StringComparison.Ordinal);
    }

    private static void MakePipe(string path) => Assert.Equal(0, Process.Run("mkfifo", [path]).ExitCode);
}

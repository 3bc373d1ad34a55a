using Flotilla.Backup.Folders;
using Flotilla.Backup.Format;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;

namespace Flotilla.Cli.Backups;

/// <summary>What the argument of <c>backup</c> and <c>restore</c> names: a pipe, one file, or a folder of many backups.</summary>
/// <param name="Store">The folder that the argument names, or that contains the named file; null for a pipe.</param>
/// <param name="Name">The file; empty for a folder.</param>
internal sealed record BackupPlace(IStore? Store, string Name) : IDisposable
{
    private const string Scheme = "s3://";

    /// <summary>The folder of many backups; null for a pipe or one file.</summary>
    public IStore? Folder => Name.Length == 0 ? Store : null;

    /// <summary>Reads the argument. Touches no file yet.</summary>
    public static BackupPlace Of(Invocation invocation, string text)
    {
        if (text.StartsWith(Scheme, StringComparison.OrdinalIgnoreCase))
        {
            if (text[Scheme.Length..].Split('/') is not [var bucket, .. var folders, var file] || !IsValidS3Path(bucket, folders, file))
            {
                throw new UsageException($"expected s3://BUCKET/FILE or s3://BUCKET/FOLDER/, not '{Refusal.WithoutLogin(text)}'");
            }

            return new(S3Flags.Open(invocation, bucket, string.Concat(folders.Select(static folder => folder + "/"))), file);
        }

        if (text.Length == 0 || text.Contains("://", StringComparison.Ordinal))
        {
            throw new UsageException($"expected a file, a FOLDER/, s3://BUCKET/… or -, not '{Refusal.WithoutLogin(text)}'");
        }

        if (S3Flags.ForReading.Concat(S3Flags.ForWriting).FirstOrDefault(invocation.IsTyped) is { } flag)
        {
            throw new UsageException($"{flag.Name} needs a location like s3://BUCKET/FOLDER/, not '{text}'");
        }

        if (text == "-")
        {
            return new(Store: null, Name: text);
        }

        var name = Path.GetFileName(text);
        var directory = text[..^name.Length];
        return new(new FolderStore(directory) { Warn = invocation.Warn }, name);
    }

    /// <summary>Opens the backup. For a folder, opens its newest backup.</summary>
    public async Task<StoredBackup> OpenAsync(Shell shell)
    {
        if (Store is null)
        {
            return await StoredBackup.OpenAsync("standard input", await LocalFile.OfAsync(shell.StdIn(), shell.Stop), null, shell.Stop);
        }

        var name = Name;
        if (Folder is not null)
        {
            name = (await BackupFolder.ListAsync(Store, shell.Stop)).Newest().Text;
            await shell.Err.WriteLineAsync($"the newest backup is {Store.PathOf(name)}");
        }

        return await StoredBackup.OpenAsync(Store, name, shell.Stop);
    }

    /// <inheritdoc/>
    public void Dispose() => Store?.Dispose();

    private static bool IsValidS3Path(string bucket, string[] folders, string file)
    {
        var isBucketName = bucket.Length > 0 && bucket.All(static c => char.IsAsciiLetterOrDigit(c) || c is '.' or '-' or '_');
        var hasRelativeSegment = folders.Append(file).Append(bucket).Any(static segment => segment is "." or "..");
        return isBucketName && !folders.Contains("") && !hasRelativeSegment;
    }
}

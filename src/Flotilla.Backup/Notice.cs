namespace Flotilla.Backup;

/// <summary>Something that the operator should learn while a backup or a restore continues.</summary>
internal abstract record Notice
{
    /// <summary>A problem that does not stop the work, as a sentence for the operator.</summary>
    public sealed record Warning(string Text) : Notice;

    /// <summary>A new backup has been added to a folder, and has passed its verification.</summary>
    public sealed record BackupStored(string File) : Notice;

    /// <summary>The retention limit (<c>--keep</c>) has caused older backups to be deleted.</summary>
    public sealed record OlderBackupsDeleted(int Count) : Notice;
}

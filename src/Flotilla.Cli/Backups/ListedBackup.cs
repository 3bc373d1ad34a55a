namespace Flotilla.Cli.Backups;

/// <summary>A line of <c>backup --list</c>.</summary>
internal sealed record ListedBackup(string File, string Series, string BegunAt, bool Incremental, long Bytes);

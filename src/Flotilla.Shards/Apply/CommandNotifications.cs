using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>Adds the keyspace notifications of a Redis command that has just run in a <see cref="Workspace"/> to its changes.</summary>
internal static class CommandNotifications
{
    /// <summary>Adds the notifications that the workspace wants.</summary>
    /// <param name="call">The command.</param>
    /// <param name="records">The workspace, whose <see cref="Workspace.KeyEvents"/> must be set.</param>
    /// <param name="store">The stored records.</param>
    /// <param name="changes">The changes of the batch.</param>
    /// <param name="mark">The <see cref="ChangeSet.Mark"/> before the command.</param>
    public static void Add(DataRun call, Workspace records, ChecksummedStore store, ChangeSet changes, int mark)
    {
        if (call.Command.Name == DataCommands.AnnounceName)
        {
            changes.Events.Clear();
        }

        var changed = changes.ChangedSince(mark, records.LogTimeMs);
        new CommandEvents(call, ChangeOf, AddIfWanted).Notify();

        KeyChange ChangeOf(ReadOnlyMemory<byte> name)
        {
            // A key that the command has not read may be on disk.
            var key = records.FullKeyOf(name);
            var record = default(Record);
            var exists = (changes.Has(key) || store.Knows(key.Span)) && changes.TryFind(key, records.LogTimeMs, out record);
            var existedBefore = changed.GetValueOrDefault(key, exists);
            return new KeyChange(existedBefore, exists, changed.ContainsKey(key), record.ExpiresAtMs != 0);
        }

        void AddIfWanted(KeyEventKinds kind, string name, ReadOnlyMemory<byte> key)
        {
            if (records.KeyEvents!.Wants(kind))
            {
                changes.Events.Add(new KeyEvent(kind, name, records.FullKeyOf(key).ToArray()));
            }
        }
    }
}

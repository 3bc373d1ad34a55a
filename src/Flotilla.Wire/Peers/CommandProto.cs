using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Requests;
using Proto = Flotilla.Wire.Protos;
using Version = Flotilla.Data.Version;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Converts a command that is forwarded to another node to and from protobuf, and validates it.
/// <para>A command may carry a <see cref="WriteIdentity"/> (<c>once</c> in the protobuf), which makes a retried write take effect only
/// once. That is a session with a sequence number, an idempotency key, or a <i>register name</i>: the version and expiry that identify
/// a write in the modes <c>quorum</c> and <c>async</c>.</para>
/// </summary>
internal static class CommandProto
{
    /// <summary>Why the receiver would refuse a command; null if it is valid.</summary>
    public static string? RefusalOf(in Command command)
    {
        var isValid = command.Kind switch
        {
            CommandKind.OpenSession => command is { Key.IsEmpty: true, WriteIdentity: WriteIdentity.Opening },
            CommandKind.CloseSession => command is { Key.IsEmpty: true, WriteIdentity: WriteIdentity.Closing { Session.Index.Value: > 0 } },
            CommandKind.Settle => command is { Key.IsEmpty: true, WriteIdentity: null },

            // The commands that act on a key.
            >= CommandKind.Put and <= CommandKind.Transact and not CommandKind.Check => IsValidKeyCommand(command),
            _ => false,
        };
        return isValid ? null : "carries no valid command";
    }

    public static Proto.Command Of(in Command command)
    {
        var proto = new Proto.Command
        {
            Kind = (uint)command.Kind,
            Key = Check.Wrap(command.Key),
            Value = Check.Wrap(command.Value),
            Expected = VersionProto.Of(command.Expected),
            TtlMs = (ulong)command.TtlMs,
            Delta = command.Delta,
            KeepsExpiry = command.KeepsExpiry,
        };
        switch (command.WriteIdentity)
        {
            case WriteIdentity.InSession inSession:
                proto.InSession = new Proto.InSession
                {
                    Session = Of(inSession.Session),
                    Mark = inSession.Mark,
                    Ahead = inSession.Sequence - inSession.Mark,
                    IsRetry = inSession.IsRetry,
                    Origin = inSession.Origin.Value,
                };
                break;
            case WriteIdentity.ByKey byKey:
                proto.ByKey = new Proto.ByKey
                {
                    Key = Check.Wrap(byKey.Key),
                    LifeMs = (ulong)byKey.Terms.LifeMs,
                    UntilMs = (ulong)byKey.UntilMs,
                    IsRetry = byKey.IsRetry,
                };
                break;
            case WriteIdentity.Closing closing:
                proto.Closing = Of(closing.Session);
                break;
            case WriteIdentity.SameWrite write:
                proto.SameWrite = Of(write.Name);
                break;
            case WriteIdentity.ByRegister write:
                proto.ByRegister = write.Name is { } name ? Of(name) : new Proto.RegisterName();
                break;
            case WriteIdentity.NameWanted:
                proto.Naming = new Proto.RegisterName();
                break;
            default:
                // The command has no identity, or it opens a session, which its kind already says.
                break;
        }

        return proto;
    }

    public static Command Read(Proto.Command proto)
    {
        switch (proto.Kind)
        {
            case (uint)CommandKind.OpenSession:
                Check.That(
                    HasNoArguments(proto) && proto.OnceCase == Proto.Command.OnceOneofCase.None,
                    "the opening of a session says more than that");
                return Command.OpenSession();
            case (uint)CommandKind.Settle:
                Check.That(proto is { Key.IsEmpty: true, OnceCase: Proto.Command.OnceOneofCase.None }, "a settlement has a key or a name");
                return Command.Settle(proto.Value.Memory);
            case (uint)CommandKind.CloseSession:
                Check.That(
                    HasNoArguments(proto) && proto.OnceCase == Proto.Command.OnceOneofCase.Closing,
                    "the closing of a session does not say which, or says more");
                return Command.CloseSession(Read(proto.Closing));
            default:
                Check.That(
                    proto.Kind is >= (uint)CommandKind.Put and <= (uint)CommandKind.Transact and not (uint)CommandKind.Check,
                    "a command is of no kind that is known here");
                var identity = ReadIdentity(proto);
                Check.That(
                    !UsesRegisterName(identity) || proto.Kind is (uint)CommandKind.Put or (uint)CommandKind.Delete,
                    "a command that is neither put nor delete has a register's name");
                return new Command(
                    (CommandKind)proto.Kind, Check.Key(proto.Key), proto.Value.Memory,
                    VersionProto.Read(proto.Expected), Check.NonNegative(proto.TtlMs), proto.Delta, identity)
                {
                    KeepsExpiry = proto.KeepsExpiry,
                };
        }
    }

    private static bool IsValidKeyCommand(in Command command)
    {
        if (command.Key.IsEmpty || command.TtlMs < 0 || !IsValid(command.WriteIdentity))
        {
            return false;
        }

        var mayUseRegisterName = command.Kind is CommandKind.Put or CommandKind.Delete;
        return mayUseRegisterName || !UsesRegisterName(command.WriteIdentity);
    }

    private static bool IsValid(WriteIdentity? identity) => identity switch
    {
        null => true,
        WriteIdentity.InSession inSession => inSession.Session.Index.Value > 0 && inSession.Sequence >= inSession.Mark,
        WriteIdentity.ByKey byKey =>
            byKey.Key.Length is > 0 and <= WriteIdentity.ByKey.MaxKeyBytes && byKey.Terms.LifeMs >= 0 && byKey.UntilMs >= 0,
        WriteIdentity.SameWrite write => IsValid(write.Name),
        WriteIdentity.ByRegister { Name: { } name } => IsValid(name),
        WriteIdentity.ByRegister => true,
        WriteIdentity.NameWanted => true,
        _ => false,
    };

    private static bool UsesRegisterName(WriteIdentity? identity) =>
        identity is WriteIdentity.SameWrite or WriteIdentity.NameWanted or WriteIdentity.ByRegister { Name: not null };

    private static bool IsValid(RegisterName name) =>
        !name.Version.IsNone && name.Version.Counter < HybridClock.End && name.ExpiresAtMs >= 0;

    private static bool HasNoArguments(Proto.Command proto) =>
        proto is { Key.IsEmpty: true, Value.IsEmpty: true, Expected: null, TtlMs: 0, Delta: 0, KeepsExpiry: false };

    private static WriteIdentity? ReadIdentity(Proto.Command proto)
    {
        switch (proto.OnceCase)
        {
            case Proto.Command.OnceOneofCase.None:
                return null;
            case Proto.Command.OnceOneofCase.InSession:
                // The sequence number is sent as its distance from the session's mark, because a small number takes fewer bytes.
                var mark = proto.InSession.Mark;
                var ahead = proto.InSession.Ahead;
                Check.That(ahead <= ulong.MaxValue - mark, "a sequence is beyond 64 bits");
                return new WriteIdentity.InSession(
                    Read(proto.InSession.Session), mark + ahead, mark, proto.InSession.IsRetry, new GroupId(proto.InSession.Origin));
            case Proto.Command.OnceOneofCase.ByKey:
                Check.That(proto.ByKey.Key.Length is > 0 and <= WriteIdentity.ByKey.MaxKeyBytes, "an idempotency key is empty or too long");
                return new WriteIdentity.ByKey(
                    proto.ByKey.Key.Memory, new KeyTerms(Check.NonNegative(proto.ByKey.LifeMs), 0), Check.NonNegative(proto.ByKey.UntilMs))
                {
                    IsRetry = proto.ByKey.IsRetry,
                };
            case Proto.Command.OnceOneofCase.SameWrite:
                return new WriteIdentity.SameWrite(Read(proto.SameWrite));
            case Proto.Command.OnceOneofCase.ByRegister:
                return proto.ByRegister.Version is null
                    ? new WriteIdentity.ByRegister()
                    : new WriteIdentity.ByRegister(Read(proto.ByRegister));
            case Proto.Command.OnceOneofCase.Naming:
                return new WriteIdentity.NameWanted();
            default:
                throw new PeerFormatException("a write says that it closes a session");
        }
    }

    private static Proto.RegisterName Of(RegisterName name) =>
        new() { Version = VersionProto.Of(name.Version), ExpiresAtMs = (ulong)name.ExpiresAtMs };

    private static RegisterName Read(Proto.RegisterName proto)
    {
        var version = VersionProto.Read(proto.Version);
        Check.That(!version.IsNone, "a register write is not named");
        Check.That(version.Counter < HybridClock.End, "a register write has a name that no clock issued");
        return new RegisterName(version, Check.NonNegative(proto.ExpiresAtMs));
    }

    private static Proto.Session Of(SessionId session) => new() { Index = session.Index.Value, Place = session.Offset };

    private static SessionId Read(Proto.Session? proto)
    {
        Check.That(proto is { Index: > 0 }, "a session is not named");
        return new SessionId(new LogIndex(proto.Index), proto.Place);
    }
}

/// <summary>Encodes and decodes record versions. <see cref="Version.None"/> is encoded by omitting the protobuf message.</summary>
internal static class VersionProto
{
    public static Proto.Version? Of(Version version) =>
        version.IsNone
            ? null
            : new Proto.Version
            {
                SlotEpoch = version.SlotEpoch,
                ModeEpoch = version.ModeEpoch,
                Counter = version.Counter,
                Sub = version.Sub,
            };

    public static Version Read(Proto.Version? proto) =>
        proto is null ? Version.None : new Version(proto.SlotEpoch, proto.ModeEpoch, proto.Counter, proto.Sub);
}

using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Topology.Access;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Fakes;

/// <summary>Keeps the document of users in memory.</summary>
internal sealed class FakeAccess : IAccess
{
    private readonly Lock _gate = new();

    public AccessState State { get; set; } = new(AccessPages.Empty, IsKnown: true, CancellationToken.None);

    public double AgeMs { get; set; }

    public void MeasureAge()
    {
    }

    /// <summary>The answer to a change that is stored.</summary>
    public ChangeCode Outcome { get; set; } = ChangeCode.Done;

    /// <summary>For changes of users. They never wait here, so it only ends a test that hangs.</summary>
    public static TimeSpan Timeout { get; } = TimeSpan.FromMinutes(2);

    /// <summary>Tells when tokens end.</summary>
    public FakeClock Clock { get; } = new();

    public UserChanges Users => new(this, Clock);

    /// <summary>An authorizer for these users, which writes its audit log into a file or nowhere.</summary>
    public Authorizer Authorizer(AuthMode mode = AuthMode.On, TimeSpan? maxAge = null, string? auditLog = null) =>
        new(new AuthOptions(mode, maxAge), this, new AuditLog(auditLog, NullLogger.Instance), Clock);

    /// <summary>Creates a user, and returns a token.</summary>
    public async Task<string> AddAsync(string name, params string[] permissions)
    {
        await Users.SetAsync(name, [.. permissions.Select(static text => Permission.Parse(text, out _)!)], Timeout);
        return (await Users.AddTokenAsync(name, null, Timeout)).Token!;
    }

    public Task<ChangeAnswer> ReplaceAsync(ulong version, ReadOnlyMemory<byte> change, TimeSpan timeout)
    {
        lock (_gate)
        {
            if (State.Version != version)
            {
                return Task.FromResult(new ChangeAnswer(ChangeCode.Refused, [], "another change came first"));
            }

            var next = State.Pages.With(AccessPages.Read(version + 1, change)!);
            Assert.Equal(AccessPages.VersionAfter(version, change), next.Version);
            State = new AccessState(next, IsKnown: true, CancellationToken.None);
            return Task.FromResult(new ChangeAnswer(Outcome, [], null));
        }
    }
}

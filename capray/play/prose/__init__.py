"""Write the sentences that the player shows beside a film, in plain words for beginners."""
